"""Verify TLS servers as curl and kubectl do."""

import functools
import ssl


@functools.cache
def system_context() -> ssl.SSLContext:
    """Return a context that trusts the system's CAs.

    Python's default refuses a CA without a key usage, and a certificate without key identifiers. Many private
    CAs make those, such as `openssl req -x509` and the proxies of companies.
    """
    context = ssl.create_default_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context

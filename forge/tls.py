"""Verify TLS servers as curl and kubectl do."""

import ssl


def client_context(cafile: str | None = None, cadata: str | None = None) -> ssl.SSLContext:
    """Return a context that trusts the given CAs, or else those of the system.

    Python's default refuses a CA without a key usage, and a certificate without key identifiers. Many private
    CAs make those, such as `openssl req -x509` and the proxies of companies.
    """
    context = ssl.create_default_context(cafile=cafile, cadata=cadata)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def httpx_context() -> ssl.SSLContext:
    """Return a context that trusts what httpx does: `SSL_CERT_FILE`, or else the public CAs."""
    import httpx  # slow, and most commands need none

    context = httpx.create_ssl_context()
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context

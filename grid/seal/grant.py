"""Encode and read a grant: the region, zone and labels that the grid's CA puts in a site's certificate.

A grant is a URI such as `urn:praxis-grid:grant:region=eu&label.team=research`. It is the `description` in the
subject of the certificate that the grid's CA signed, because an alternative name would fall under that
certificate's name constraints. The site can issue certificates below that one, but they do not count.
"""

from typing import Final
from urllib.parse import parse_qsl, urlencode

from cryptography import x509

from praxis_frozen import Frozen

DESCRIPTION: Final = x509.ObjectIdentifier("2.5.4.13")
MAX_GRANT_LENGTH: Final = 1024  # X.520's bound for a description
_PREFIX: Final = "urn:praxis-grid:grant:"
_LABEL: Final = "label."


class Grant(Frozen):
    """The region, zone and sorted labels that the grid's CA or administrator has assigned to a site.

    An empty field was not assigned.
    """

    region: str = ""
    zone: str = ""
    labels: tuple[tuple[str, str], ...] = ()

    def uri(self) -> str:
        pairs = [("region", self.region), ("zone", self.zone)]
        for name, value in self.labels:
            pairs.append((_LABEL + name, value))
        return _PREFIX + urlencode([(name, value) for name, value in pairs if value])


NO_GRANT: Final = Grant()


def read_grant(certificate: x509.Certificate) -> Grant:
    """Return the region, zone and labels granted in a certificate, without verifying it."""
    for attribute in certificate.subject.get_attributes_for_oid(DESCRIPTION):
        if str(attribute.value).startswith(_PREFIX):
            return parse_grant(str(attribute.value))
    return NO_GRANT


def parse_grant(uri: str) -> Grant:
    """Parse a site's region, zone and labels from a `urn:praxis-grid:grant:` URI.

    Raises ValueError if *uri* has another prefix.
    """
    if not uri.startswith(_PREFIX):
        raise ValueError("not a grant")
    fields = dict(parse_qsl(uri.removeprefix(_PREFIX)))
    labels = [(name.removeprefix(_LABEL), value) for name, value in fields.items() if name.startswith(_LABEL)]
    return Grant(fields.get("region", ""), fields.get("zone", ""), tuple(sorted(labels)))

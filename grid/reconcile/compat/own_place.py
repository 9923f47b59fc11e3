"""Backward-compatible aliases for names that are now in `grid.mesh.local_site`."""

from grid.mesh import local_site

said_of = local_site.site_metadata
address_of = local_site.service_address
Certificate = local_site.CertificateFile

"""The `api_key_auth` filter: authenticate tenants by API key."""

"""The `jwt_auth` filter: authenticate tenants by JSON Web Token."""

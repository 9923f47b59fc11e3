"""The `upstream_rewrite` filter: use a provider's own base path and model names."""

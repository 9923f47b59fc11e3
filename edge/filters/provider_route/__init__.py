"""The `provider_route` filter: map a routing candidate to a private backend."""

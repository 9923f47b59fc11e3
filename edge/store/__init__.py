"""The client of the Redis or Valkey store, where gateways share quotas, sessions, keys and spend."""

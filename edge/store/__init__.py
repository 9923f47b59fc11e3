"""The client of the Redis or Valkey server in which gateways share quotas and session bindings."""

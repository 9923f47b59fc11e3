"""The `circuit_breaker` filter: stop sending requests to a failing cluster."""

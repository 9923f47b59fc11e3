"""The `load_balancer` filter: send the request to the chosen cluster."""

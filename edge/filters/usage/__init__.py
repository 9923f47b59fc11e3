"""The `usage` filter: count every request, and cap what upstreams are paid. `edge.money` keeps the books."""

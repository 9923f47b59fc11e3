"""The `quota` filter: limit and price what each tenant uses."""

"""The `usage` filter: record each model request's tokens and cost, and enforce spending limits.

The price lists and the SQLite usage file are in `edge.money`.
"""

"""Support code that Grid's tests share."""

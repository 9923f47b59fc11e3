"""grid-overlay-sync: validates an overlay from a ConfigMap and writes it to a file atomically."""

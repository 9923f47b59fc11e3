"""Parse and validate the gateway's YAML configuration before any port is opened."""

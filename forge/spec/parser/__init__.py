"""Parse YAML into nodes that keep their source positions."""

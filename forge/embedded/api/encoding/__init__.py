"""Content negotiation, and JSON and YAML decoding that matches Go's."""

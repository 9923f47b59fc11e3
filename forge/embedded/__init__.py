"""A runtime for machines without a container engine. Uses only `forge.errors` and `forge.jsonpath`."""

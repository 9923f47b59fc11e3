"""A runtime for machines without a container engine. Imports only `forge.errors` from the rest of Forge."""

"""Rules for a service's container: its flags, its one-off runs and its volumes."""

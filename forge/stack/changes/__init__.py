"""Change detection for steps: which must run again, and which data that loses."""

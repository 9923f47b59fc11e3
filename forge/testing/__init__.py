"""What the pytest plugin runs, and the rules by which test processes share a lab."""

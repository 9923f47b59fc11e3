"""The implementation of the pytest plugin, and the code by which test processes share a lab."""

"""The Host interface on the embedded runtime."""

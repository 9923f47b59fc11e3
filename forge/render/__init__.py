"""Format plans, status, progress and errors as text and JSON. No I/O."""

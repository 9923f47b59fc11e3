"""Stack steps: `kind` plans them, `run` executes one, and the other modules implement the step types."""

"""One module for each step type. forge/stack/step.py says what a type states."""

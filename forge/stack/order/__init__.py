"""The order of a stack's steps, and what each step waits for."""

"""Resource kinds: independent modules that each implement `desire`, `apply` and `remove`."""

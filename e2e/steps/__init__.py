"""Actions and checks from which scenarios build their steps."""

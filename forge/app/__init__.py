"""The use cases behind the commands. They return values and report progress, but never print."""

"""Translation of a container into a process: command, environment and volumes."""

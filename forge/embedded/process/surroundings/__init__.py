"""What a process finds around it: environment variables, PATH, mounts and log files."""

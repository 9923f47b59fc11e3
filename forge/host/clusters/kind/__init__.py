"""KIND clusters: the kind command, node containers and recovery after a restart."""

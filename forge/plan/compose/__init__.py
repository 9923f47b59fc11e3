"""Rules for labs that are made from Compose files: project names, volumes and replicas."""

"""Pull and build container images, and load them into KIND nodes."""

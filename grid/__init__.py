"""The control plane: decides which providers are routable and in which order. Never handles requests."""

"""The control plane: decides which providers are routable and in which order. Never handles requests."""

from praxis_shared_names import share_name

share_name(__name__, __path__)

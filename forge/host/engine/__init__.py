"""Docker and Podman, driven through their command-line clients and Docker's socket."""

from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError

__all__ = ["Engine", "EngineError"]

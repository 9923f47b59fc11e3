"""Docker and Podman, driven through their command-line clients by python-on-whales."""

from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError

__all__ = ["Engine", "EngineError"]

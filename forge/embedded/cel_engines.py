"""Tell which CEL engine is installed. Neither has wheels for every Python and platform."""

from enum import Enum
from functools import cache
from importlib.util import find_spec


class Engine(Enum):
    """A CEL engine by its module's name, with the preferred one first."""

    CPP = "cel_expr_python"
    RUST = "cel"


@cache
def installed_engine() -> Engine | None:
    return next((engine for engine in Engine if find_spec(engine.value)), None)

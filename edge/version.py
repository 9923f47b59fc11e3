"""Whether the gateway's request path is compiled."""

from pathlib import Path
from types import FunctionType
from typing import Final

from edge.wire.active_request import ActiveRequest
from edge.wire.native import PARSE_REQUEST

BUILD: Final = "interpreted" if isinstance(ActiveRequest.begin, FunctionType) else "compiled"
"""Whether the request path is `compiled` or `interpreted`.

Both builds behave the same, but the compiled one needs half the CPU per request.
"""
EXTENSION: Final = "" if PARSE_REQUEST is None else " with the C extension"
HOW_TO_COMPILE: Final = "install a release wheel, or reinstall with a C compiler and PRAXIS_COMPILE=1"


def why_interpreted() -> str | None:
    """Return why the gateway was not compiled at install time.

    Returns None if it was compiled, or if compilation was turned off on purpose.
    """
    try:
        return Path(__file__).with_name("interpreted.txt").read_text("utf-8").strip()
    except OSError:
        return None

"""Provide an image with `sh`, `ip` and `tc` for a lab that has neither a node image nor `linkImage`."""

from __future__ import annotations

from typing import Final

from forge.errors import UsageError
from forge.host.engine import Engine, EngineError, local_image

IMAGE: Final = "localhost/praxis-forge-tc:1"
_PROGRAMS: Final = ("sh", "ip", "tc")


def ensure(engine: Engine) -> str:
    """Return the tag of the `tc` helper image, and make the image first if it is missing.

    It is made from this machine's programs, or else from Alpine's.

    Raises UsageError FG0826.
    """
    try:
        local_image.ensure(engine, IMAGE, _PROGRAMS, "tc -V && ip -V", "iproute2")
    except EngineError as error:
        raise UsageError(
            "FG0826",
            "cannot make an image with tc, which traffic between two services needs",
            why=f"this machine has no tc that runs there, and a build from Alpine failed: {error.reason}",
            hint="install iproute2, or set network.linkImage to an image with sh and iproute2",
            changed=False,
        ) from error
    return IMAGE

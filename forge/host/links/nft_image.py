"""Provide an image with `nft` and `perl`, and open a shell from it beside a service's container."""

from __future__ import annotations

from typing import Final

from forge.errors import UsageError
from forge.host.engine import Engine, EngineError, local_image
from forge.host.engine.shell import Shell

IMAGE: Final = "localhost/praxis-forge-nft:1"
_PROGRAMS: Final = ("sh", "cat", "nft", "perl")


def ensure(engine: Engine) -> str:
    """Return the tag of the image, and make the image first if it is missing. Raises UsageError FG0826."""
    try:
        local_image.ensure(engine, IMAGE, _PROGRAMS, "nft --version && perl -e 1", "nftables perl")
    except EngineError as error:
        raise UsageError(
            "FG0826",
            "cannot make an image with nft and perl, which Forge needs to refuse or observe connections",
            why=f"this machine has none that run there, and a build from Alpine failed: {error.reason}",
            hint="install nftables and perl",
            changed=False,
        ) from error
    return IMAGE


def shell_beside(
    engine: Engine, container_id: str, *, sees_processes: bool = False, at_exit: str = ""
) -> Shell:
    """Open a root shell in a temporary container that shares a container's network, and may set its firewall.

    With *sees_processes*, it may also copy the sockets of the container's processes.
    """
    options = ["--rm", "--interactive", "--pull=never", "--log-driver=none", "--user=0", "--entrypoint=sh"]
    options += [f"--network=container:{container_id}", "--cap-add=NET_ADMIN"]
    if sees_processes:
        options += [f"--pid=container:{container_id}", "--cap-add=SYS_PTRACE"]
    return Shell(engine, ("container", "run", *options, "--", IMAGE), at_exit)

"""Open a shell with `nft` and `perl` beside a service's container."""

from typing import Final

from forge.host.engine import Engine, kernel
from forge.host.engine.helper_images import NFT
from forge.host.engine.shell import Shell

IMAGE: Final = NFT.tag


def shell_beside(
    engine: Engine, container_id: str, *, sees_processes: bool = False, at_exit: str = ""
) -> Shell:
    """Open a root shell in a temporary container that shares a container's network, and may set its firewall.

    With *sees_processes*, it may also copy the sockets of the container's processes.
    """
    container = engine.container(container_id) if engine.is_podman else None
    beside = f"container:{container_id}"
    options = kernel.admin_options(beside, container.pod if container else "", copies_sockets=sees_processes)
    options += ["--interactive", "--pull=never", "--log-driver=none"]
    if sees_processes:
        options.append(f"--pid={beside}")
    return Shell(engine, ("container", "run", *options, "--", IMAGE), at_exit)

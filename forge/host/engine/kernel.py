"""Find out which traffic-control (`tc`) modules are missing from the kernel that runs the containers.

With Docker Desktop, that is a virtual machine's kernel and not this machine's.
"""

from __future__ import annotations

import gzip
import platform
import re
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.plan.faults.links import MODULES

PROBE = """
command -v tc >/dev/null && command -v ip >/dev/null && tc qdisc replace dev lo root pfifo || exit 1
tc qdisc replace dev lo root netem || echo sch_netem
tc qdisc replace dev lo root handle 1: htb || echo sch_htb
ip link add probe type ifb || echo ifb
if tc qdisc add dev lo clsact; then at=ingress; else echo sch_ingress; at="parent 1:"; fi
tc filter add dev lo $at u32 match u32 0 0 flowid 1: || { echo cls_u32; exit 0; }
tc filter add dev lo $at u32 match u32 0 0 action mirred egress mirror dev lo || echo act_mirred
"""
"""A shell script that prints the traffic-control kernel modules, such as sch_netem, that are missing.

It changes the loopback device, so it must run in a network namespace of its own.
"""


def missing_modules(engine: Engine, images: Sequence[str]) -> frozenset[str] | None:
    """Return the traffic-control modules that the engine's kernel lacks, or None if that is unknown.

    They are tested in one of the *images* that is present, or else looked up in this machine's files.
    """
    for image in (image for image in images if engine.image_id(image)):
        with suppress(EngineError):
            return frozenset(run_as_admin(engine, image, "none", PROBE).split())
    release = engine.info("{{.Host.Kernel}}" if engine.is_podman else "{{.KernelVersion}}").strip()
    return missing_from_files(Path("/"), release) if release == platform.release() else None


def missing_from_files(root: Path, release: str) -> frozenset[str] | None:
    with suppress(OSError):
        lists = (root / "lib/modules" / release / name for name in ("modules.builtin", "modules.dep"))
        text = "\n".join(path.read_text(errors="replace") for path in lists)
        return frozenset(name for name in MODULES if f"/{name}.ko" not in text)
    with suppress(OSError):
        config = gzip.decompress((root / "proc/config.gz").read_bytes()).decode(errors="replace")
        return frozenset(
            n for n in MODULES if not re.search(rf"^CONFIG_(NET_)?{n.upper()}=", config, re.MULTILINE)
        )
    return None


def run_as_admin(engine: Engine, image: str, network: str, script: str, pod: str = "") -> str:
    """Run a shell script as root with NET_ADMIN in a temporary container, and return its output.

    *network* is the value of `--network`, such as `none` or `container:ID`. Raises EngineError.

    Args:
        pod: The Podman pod of that container. Podman lets only a member of the pod join its network.
    """
    options = ["--rm", f"--network={network}", "--cap-add=NET_ADMIN", "--user=0", "--entrypoint=sh"]
    if pod:
        options.append(f"--pod={pod}")
    return engine.run("container", "run", *options, "--", image, "-c", script)

"""The images from which Forge sets a container's network rules, and `doctor`'s check of `fault refuse`."""

import platform
import re
from pathlib import Path
from typing import Final

from forge.errors import UsageError
from forge.host.engine import kernel, local_image
from forge.host.engine.client import Engine
from forge.host.engine.errors import EngineError
from forge.probes.result import ProbeResult
from praxis_frozen import Frozen


class HelperImage(Frozen):
    """An image that is made from this machine's programs, or else from Alpine's.

    Attributes:
        check: A shell script that succeeds if this machine's programs run on the engine.
        packages: The programs' packages, which have the same names in Alpine and in Debian.
        purpose: What needs the image, for the error if it cannot be made.
    """

    tag: str
    programs: tuple[str, ...]
    check: str
    packages: str
    purpose: str

    def ensure(self, engine: Engine) -> str:
        """Return the tag, and make the image first if it is missing. Raises UsageError FG0826."""
        try:
            local_image.ensure(engine, self.tag, self.programs, self.check, self.packages)
        except EngineError as error:
            hint = f"give any image with {', '.join(self.programs)} Forge's tag: "
            hint += f"`{engine.runtime} tag IMAGE {self.tag}`"
            if platform.system() == "Linux":
                hint = f"install {self.packages.replace(' ', ' and ')}, or {hint}"
            raise UsageError(
                "FG0826",
                f"cannot make the image that Forge needs to {self.purpose}",
                why=f"no local programs run there, and a build from Alpine failed: {error.reason}",
                hint=hint,
                changed=False,
            ) from error
        return self.tag


TC: Final = HelperImage(
    "localhost/praxis-forge-tc:1",
    ("sh", "ip", "tc"),
    "tc -V && ip -V",
    "iproute2",
    "impair the traffic between services",
)
"""The image for a lab that has neither a node image nor `linkImage`."""
NFT: Final = HelperImage(
    "localhost/praxis-forge-nft:1",
    ("sh", "cat", "nft", "perl"),
    "nft --version && perl -e 1",
    "nftables perl",
    "refuse or observe connections",
)

_OLDEST_KERNEL: Final = (5, 6)
_NFT_MODULES: Final = ("nf_tables", "nft_reject_inet")
_TRY_REFUSING: Final = r"""
set -e
nft 'add table inet t; add chain inet t c; add rule inet t c tcp dport 1 reject with tcp reset'
perl -e 'syscall(438, syscall(434, 0 + $$, 0), 1, 0) >= 0 or die "cannot copy a socket: $!\n"'
"""
"""Uses the rule and the system calls of `fault refuse`: `pidfd_getfd` on the result of `pidfd_open`."""


def check_refusals(engine: Engine) -> ProbeResult:
    """Say whether `fault refuse` can work on an engine. It is tried only if its image exists."""
    release = kernel.release_of(engine)
    if tuple(map(int, re.findall(r"\d+", release)[:2])) < _OLDEST_KERNEL:
        return ProbeResult(ok=False, detail=f"they need Linux 5.6, and the engine has {release}")
    if engine.image_id(NFT.tag):
        options = kernel.admin_options("none", copies_sockets=True)
        try:
            engine.run("container", "run", *options, "--", NFT.tag, "-c", _TRY_REFUSING)
        except EngineError as error:
            return ProbeResult(ok=False, detail=error.reason)
        return ProbeResult(ok=True, detail="a trial in the helper image succeeded")
    is_local = release == platform.release()
    if is_local and (missing := kernel.missing_from_files(Path("/"), release, _NFT_MODULES)):
        return ProbeResult(ok=False, detail=f"the kernel lacks {', '.join(sorted(missing))}")
    source = "local programs" if local_image.program_files(NFT.programs) else "Alpine, which needs a registry"
    return ProbeResult(ok=True, detail=f"not tried, because the first use makes a helper image from {source}")

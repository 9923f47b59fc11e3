"""The official `kindest/node` and real MetalLB, for machines that cannot run the built node.

The tests have no route out, so `python -m tests.kind.official` saves the images and the manifest beforehand.
"""

import hashlib
import re
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

from forge.host.engine import Engine
from forge.host.tools.downloads import download
from forge.kinds.load_balancer import METALLB
from tests.kind import fetch, image

NODE = "docker.io/kindest/node@sha256:02722c2dedddcfc00febf5d27fbeb9b7b2c14294c82109ff4a85d89ac9ba3256"
"""v1.34.8 of kind 0.32: the built node's minor version of Kubernetes, with containerd 2.3."""

_PROBE = ["curl", "--silent", "--head", "--max-time", "3", "https://registry-1.docker.io/v2/"]


def folder() -> Path:
    return fetch.cache() / f"official-{hashlib.sha256(f'{NODE}{METALLB.sha256}'.encode()).hexdigest()[:12]}"


def is_chosen() -> bool:
    """Whether the tests use these images."""
    return image.unsupported() is not None and folder().exists()


def manifest() -> str:
    return (folder() / "metallb.yaml").read_text()


def images(manifest: str) -> list[str]:
    return sorted(set(re.findall(r"^[ -]*image: (\S+)$", manifest, re.MULTILINE)))


def load(engine: Engine, saved: Path | None = None) -> None:
    """Load MetalLB's images, and the node under the built node's tag."""
    for archive in (saved or folder()).glob("*.tar"):
        subprocess.run(engine.argv("load", "--input", str(archive)), stdout=subprocess.DEVNULL, check=True)


def prepare() -> str:
    """Save the images if they are needed and a registry answers. Raises fetch.CannotFetch if that fails."""
    if reason := fetch.unsupported():
        return reason
    if image.unsupported() is None:
        return "not needed"
    if not folder().exists():
        if subprocess.run(_PROBE, capture_output=True, check=False).returncode:
            return "no registry answers"
        _save()
    return str(folder())


def _save() -> None:
    fetch.cache().mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=fetch.cache()) as place:
        (saved := Path(place, "saved")).mkdir()
        text = download(str(METALLB.url), str(METALLB.sha256), Path(place), threading.Event()).decode()
        (saved / "metallb.yaml").write_text(text)
        for number, (source, tag) in enumerate([(NODE, image.TAG), *((name, name) for name in images(text))]):
            archive = f"docker-archive:{saved}/{number}.tar:{tag}"
            fetch.run(["skopeo", "copy", "--retry-times=3", f"docker://{source}", archive])
        saved.rename(folder())


if __name__ == "__main__":
    sys.stdout.write(f"official node: {prepare()}\n")

"""The real Docker Compose, and labs that include its files. Mark tests that use it `docker`."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import fetch
from tests.kit.images import import_tree, library_files, tar

BOX = "praxis.test/box:1"
"""busybox. It runs `serve`, which waits for a signal."""
PASSWORD = "canary-7$x-91"
HEAD = "apiVersion: forge.praxis.dev/v1alpha1\nkind: Environment\nmetadata: {name: %s}\n"


class DockerLab(ForkedForge):
    def docker(self, *arguments):
        done = subprocess.run(
            ["docker", *arguments],
            cwd=self.folder,
            env=self.environ,
            capture_output=True,
            text=True,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout.strip()

    def shell(self, service, script):
        return self.docker("exec", f"{self.folder.name}-{service}", "sh", "-c", script)

    def is_settled(self):
        return self.data("plan")["changes"] == []


def compose_environ(folder: Path) -> dict[str, str]:
    """Make *folder* the configuration of a Docker client with Compose and buildx, and select it."""
    try:
        programs = (fetch.compose(), fetch.docker() / "docker-buildx")
    except fetch.CannotFetch as reason:
        pytest.skip(f"{reason}; `make real-tools` installs Compose")
    (folder / "cli-plugins").mkdir(parents=True)
    for program in programs:
        (folder / "cli-plugins" / program.name).symlink_to(program)
    return {"DOCKER_CONFIG": str(folder)}


def write_files(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


def box_files() -> dict[str, Path | bytes]:
    program = Path(str(shutil.which("busybox")))
    files = {"/bin/busybox": program, "/bin/sh": program, **library_files([program])}
    for name in subprocess.run(
        [program, "--list"], capture_output=True, text=True, check=True
    ).stdout.split():
        files.setdefault(f"/bin/{name}", f'#!/bin/sh\nexec /bin/busybox {name} "$@"\n'.encode())
    files["/bin/serve"] = b"#!/bin/sh\ntrap 'exit 0' TERM INT\nsleep 900 & wait\n"
    files["/etc/passwd"] = b"root:x:0:0::/:/bin/sh\n"
    files["/etc/group"] = b"root:x:0:\n"
    return files


def box_image(engine, tag: str = BOX) -> None:
    if engine.image_id(tag) is None:
        import_tree(engine, tag, tar(box_files()), 'CMD ["serve"]')

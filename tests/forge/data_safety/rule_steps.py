"""The steps from which the rows of test_rules.py are made. Each is a function of the row's `World`."""

import json
import re
import shlex
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from tests.forge.kit.forked_forge import ForkedForge
from tests.real.control_plane import ControlPlane

IMAGE = "praxis.test/data-rules:dev"


@dataclass
class World:
    """A lab, whose name replaces `NAME` in every file and command. *cluster* is the existing one, if any."""

    forge: ForkedForge
    name: str
    cluster: ControlPlane | None = None
    said: str = ""
    noted: dict[str, str] = field(default_factory=dict)

    def words(self, command):
        return shlex.split(command.replace("NAME", self.name))

    def run(self, command, check=0):
        done = self.forge(*self.words(command), check=check)
        self.said = " ".join((done.stdout + done.stderr).split())
        return done.stdout

    def kubectl(self, command):
        if self.cluster is None:
            return self.forge("cluster", "kubectl", "dev", "--", *self.words(command)).stdout
        return self.cluster.run("kubectl", *self.words(command))


def file(path, text):
    def step(world):
        target = world.forge.folder / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text((text if isinstance(text, str) else json.dumps(text)).replace("NAME", world.name))

    return step


def lab(**spec):
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "NAME"}}
    return file("forge.yaml", head | {"spec": {"images": [{"name": IMAGE, "process": []}]} | spec})


def run(command, says=""):
    def step(world):
        world.run(command)
        assert says.replace("NAME", world.name) in world.said

    return step


def stops(command, *texts, code=2):
    def step(world):
        world.run(command, check=code)
        assert [text for text in texts if text.replace("NAME", world.name) not in world.said] == [], (
            world.said
        )

    return step


def follow(text):
    """Run the one Forge command in the last message that contains *text*."""

    def step(world):
        (command,) = [one for one in re.findall(r"`praxis-forge ([^`]*)`", world.said) if text in one]
        world.run(command)

    return step


def in_db(script, prints="", flags=""):
    def step(world):
        assert world.run(f"exec {flags} -T db sh -c {shlex.quote(script)}").strip() == prints

    return step


def kubectl(command, prints=None):
    def step(world):
        output = world.kubectl(command).strip()
        assert prints is None or output == prints.replace("NAME", world.name)

    return step


def exists(kind, name, is_there=True, namespace="NAME"):
    command = f"get {kind} {name} -n {namespace} --ignore-not-found"

    def step(world):
        found = world.kubectl(f"{command} -o json").strip()
        assert bool(found and "deletionTimestamp" not in json.loads(found)["metadata"]) == is_there

    return step


def password(is_same=None):
    """Read the Secret `db`, and compare it with the last reading unless *is_same* is None."""

    def step(world):
        value = world.kubectl("get secret db -n NAME -o jsonpath={.data}")
        assert is_same is None or (value == world.noted["password"]) == is_same
        world.noted["password"] = value

    return step


def path_exists(path, is_there=True):
    def step(world):
        assert (world.forge.folder / path).exists() == is_there

    return step


def delete(path):
    def step(world):
        target = world.forge.folder / path
        shutil.rmtree(target) if target.is_dir() else target.unlink()

    return step


def go_to(folder):
    """Go on in a folder beside this one, which gets a copy of forge.yaml."""

    def step(world):
        target = Path(world.forge.folder).with_name(folder)
        target.mkdir(exist_ok=True)
        shutil.copy(world.forge.folder / "forge.yaml", target)
        world.forge.folder = target

    return step


def move_to(folder):
    def step(world):
        world.forge.folder = world.forge.folder.rename(world.forge.folder.with_name(folder))

    return step


def outside(*argv):
    """Run a program that is no Forge command in the lab's folder."""

    def step(world):
        done = subprocess.run(
            argv, cwd=world.forge.folder, env=world.forge.environ, capture_output=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr

    return step

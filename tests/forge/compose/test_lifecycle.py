"""Seeded days with a project, under Forge and under Compose: the same runs, ends and keeps its data.

Each exception names its row in the manual's table of differences.
"""

import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.forge.compose.lifecycle import Side, generate, needed_by
from tests.forge.kit.compose import BOX, DockerLab, box_files, write_files
from tests.forge.kit.released_forge import run_released
from tests.kit.images import import_tree, tar
from tests.kit.repeats import some_of

pytestmark = pytest.mark.docker

MANUAL = Path(__file__).parents[3] / "docs/reference/compose.md"


def is_documented(subject):
    return f"\n| {subject} |" in MANUAL.read_text().partition("## Differences from Compose")[2]


def out_of_order(events, members):
    """Return the pairs in which a service got its signal before a dependent had ended."""
    position = {tuple(event.split()[:2]): index for index, event in enumerate(events)}
    pairs = []
    for name in members:
        for needed in needed_by(name, members):
            if position.get((needed, "signal"), len(events)) < position.get((name, "end"), -1):
                pairs.append((needed, name))
    return pairs


class Day:
    def __init__(self, sides, members, rng):
        self.sides = sides
        self.members = members
        self.rng = rng
        self.history = []
        self.running = set()
        self.finished = {}

    def next_action(self):
        if self.history[-1][0] == "down":
            return "up"
        outside = ["docker stop", "docker stop", "docker kill"] if self.running else []
        return self.rng.choice(["up", "edit", "edit", "stop", "start", "down", *outside])

    def play(self, action):
        name = self.rng.choice(sorted(self.running)) if action.startswith("docker") else ""
        for edited in self.rng.sample(sorted(self.members), 2) if action == "edit" else ():
            self.members[edited].version += 1
        self.history.append((action, name))
        with ThreadPoolExecutor() as pool:
            (self.running, ours), (running, theirs) = pool.map(
                lambda side: side.play(action, name), self.sides
            )
        story = f"{self.history}\n{self.members}\nForge: {ours}\nCompose: {theirs}"
        assert self.running == running, story
        assert self.comparable(ours) == self.comparable(filter(self.is_due, theirs)), story
        assert out_of_order(ours, self.members) == [], story
        if not (action == "edit" and is_documented("Replacing several services")):
            assert out_of_order(theirs, self.members) == [], story
        jobs = {name: one.version for name, one in self.members.items() if one.kind == "job"}
        self.finished = {} if action == "down" else jobs

    def is_due(self, event):
        name = event.split()[0]
        return self.finished.get(name) != self.members[name].version or not is_documented("Jobs")

    def comparable(self, events):
        """A job that Compose has repeated has written the same row again."""
        rows = map(str.split, events)
        return sorted(list(dict.fromkeys(row)) if self.members[row[0]].kind == "job" else row for row in rows)


@pytest.mark.long
@pytest.mark.parametrize(("seed", "length"), [(0, 3), *((seed, 6) for seed in some_of(range(1, 31)))])
def test_a_project_lives_as_it_does_under_compose(lab, seed, length):
    rng = random.Random(seed)
    members = generate(rng)
    twin = DockerLab(lab.folder.with_name(f"{lab.folder.name}-twin"), lab.env)

    def compose(command):
        twin.docker("compose", command, *(["--detach"] if command == "up" else []))

    ours = Side(lab, members, lab, lab.folder.name + "-{}")
    theirs = Side(twin, members, compose, twin.folder.name + "-{}-1")
    try:
        theirs.write()
        twin.docker("compose", "create")  # so that the two do not race for a subnet
        day = Day([ours, theirs], members, rng)
        day.play("up")
        for _ in range(length):
            day.play(day.next_action())
        day.play("up")
        day.play("down")
    finally:
        twin.docker("compose", "down", "--volumes", "--timeout=0")


@pytest.mark.parametrize("version", [None, pytest.param("0.6.0", marks=pytest.mark.long)])
def test_down_keeps_the_images_volume_below_a_folder_and_no_anonymous_one(lab, docker, version):
    image = f"{BOX}-nested"
    if docker.image_id(image) is None:
        import_tree(docker, image, tar(box_files()), 'CMD ["serve"]', "VOLUME /db/data")
    project = f"services:\n  db: {{image: '{image}', volumes: ['./db:/db', /db/cache]}}\n"
    write_files(lab.folder, {"compose.yaml": project, "db/data/hidden": ""})
    if version:
        run_released(lab, version, "up")
    lab("up")
    lab.shell("db", "touch /db/data/row /db/cache/row")
    assert "keeping volume/db/db/data" in lab("down").stderr
    lab("up")
    assert lab.shell("db", "find /db -type f") == "/db/data/row"

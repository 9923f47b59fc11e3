"""Between any edits, moves, restarts and kills, Forge's commands keep three promises.

Data goes only when the command's own preview named it. No secret is in any output or in the state. `status`
exits with 0 only if the lab runs, unless the user has halted it.
"""

# ruff: noqa: T201 - pytest shows the printed history when a seed fails
import itertools
import json
import random
import secrets
from dataclasses import replace

import pytest

from tests.forge.data_safety import model
from tests.forge.data_safety.lab import MarkedLab
from tests.forge.kit.forked_forge import ForkedForge
from tests.kit.eventually import eventually
from tests.kit.images import compiled, import_tree, python_files, tar
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow


class Session:
    """A user's random day with one lab."""

    def __init__(self, lab, seed):
        self.lab, self.rng = lab, random.Random(seed)
        self.config = dict(model.START)
        self.may_go = set()
        self.is_halted = False
        self.edits, self.applying = self.deck(model.EDITS), self.deck(model.APPLYING)
        self.halting, self.reading = self.deck(model.HALTING), self.deck(model.READING)
        self.removing = self.deck([command for command in model.PREVIEWS if command != ("up",)])
        self.events = self.deck(
            [
                self.halt,
                self.halt,
                self.restart,
                self.kill,
                self.move,
                self.copy,
                self.time,
                self.take_a_break,
            ]
        )
        lab.write(self.config)

    def deck(self, cards):
        """Deal every card once before any comes again, so that a short run still covers much."""
        return itertools.chain.from_iterable(self.rng.sample(cards, len(cards)) for _ in itertools.count())

    def play(self, rounds):
        self.converge()
        for _ in range(rounds):
            before = dict(self.config)
            next(self.events)()
            self.check_status()
            for _ in range(3):
                self.edit()
            for _ in range(3):
                self.run(next(self.applying))
            self.run(next(self.reading))
            if self.rng.random() < 0.5:
                self.run(next(self.removing))
            self.config = self.rng.choice((before, self.config)) | {"typo": False}
            self.lab.write(self.config)
            if self.rng.random() < 0.5:
                self.converge()
                self.config = self.config | dict.fromkeys(("cluster", "db", "namespace", "crd"), True)
                self.lab.write(self.config)
            self.converge()

    def edit(self):
        name, choices = next(self.edits)
        self.config[name] = self.rng.choice([one for one in choices if one != self.config[name]])
        print("edit:", name, self.config[name])
        self.lab.write(self.config)

    def run(self, command, forge=None, **options):
        """Run a command after its preview, if it has one, and check what became of the marks and secrets."""
        forge = forge or self.lab.forge
        if command in model.PREVIEWS and forge is self.lab.forge:
            preview = forge(*model.PREVIEWS[command], "--output=json", check=None)
            self.check_secrets(preview)
            places = model.announced(json.loads(preview.stdout).get("data") or {})
            is_unasked = command[0] == "up" and "--delete-data" not in command
            self.may_go |= places & model.NEED_NO_FLAG if is_unasked else places
        done = forge(*command, check=None, **options)
        print(*command, "->", done.returncode, done.stdout[-700:], done.stderr[-700:], sep=" ")
        assert "Traceback" not in done.stderr
        self.is_halted |= command[0] in ("down", "stop", "fault") or command[1:2] in (("stop",), ("delete",))
        self.check_secrets(done)
        self.check_marks()
        return done

    def check_marks(self):
        unknown = set()
        for mark in sorted(self.lab.marks, key=str):
            exists = self.lab.exists(mark)
            if exists is None:
                unknown.add(mark.place)
            elif not exists:
                assert mark.place in self.may_go, f"lost without notice: {mark}"
                self.lab.marks.remove(mark)
        self.may_go &= unknown

    def check_secrets(self, done):
        text = done.stdout + done.stderr + self.lab.state_text()
        assert [secret for secret in self.lab.secrets if secret in text] == [], "a secret has leaked"

    def check_status(self):
        if self.run(("status",)).returncode == 0 and not self.is_halted:
            assert self.lab.server_runs() == self.config["db"], "`status` exits with 0"
            assert self.lab.cluster_runs() or not self.config["cluster"], "`status` exits with 0"

    def converge(self):
        """`up` brings the lab back from anything, with the data that was kept and what opens it."""
        had = {mark.place for mark in self.lab.marks}
        done = self.run(("up",))
        if done.returncode and ("FG0874" in done.stderr or "FG0879" in done.stderr):
            done = self.run(("up", "--delete-data"))
        assert done.returncode == 0
        self.is_halted = False
        if self.config["db"]:
            assert self.lab.server_runs(), "`up` exits with 0"
        if self.config["db"] and self.config["volume"] and "volume" in had:
            assert all(self.lab.service_sees(mark) for mark in self.lab.marks if mark.place == "volume")
        self.lab.plant(self.config)

    def halt(self):
        if self.run(next(self.halting)).returncode == 0 and self.rng.random() < 0.5:
            self.lab.write(self.config | {"typo": True})
            assert self.run(("fault", "restore", "--all")).returncode == 0, "a typo blocks a restore"
            self.lab.write(self.config)

    def take_a_break(self):
        """While the lab is suspended, the user gives a command, and the engine may restart."""
        with self.lab.frozen():
            assert self.run(("suspend",)).returncode == 0
            self.run(next(self.applying))
            has_restarted = self.rng.random() < 0.5
            if has_restarted:
                self.restart()
            self.lab.write(self.config | {"typo": True})
            resumed = self.run(("resume",))
        self.lab.write(self.config)
        # What has ended must be started, and that needs a valid forge.yaml.
        assert has_restarted or resumed.returncode == 0, "a typo blocks `resume`"
        self.check_marks()

    def time(self):
        """A fault's timer runs while forge.yaml is edited."""
        self.lab.write(self.config | {"log": "edited", "prefix": "edited"})
        self.run(("fault", "kill", "db", "--for", "100ms"))
        eventually(
            lambda: json.loads((self.lab.folder / ".forge/state.json").read_text()).get("faults"), _is_empty
        )
        self.lab.write(self.config)
        self.check_marks()

    def restart(self):
        print("the engine restarts")
        self.lab.restart_engine()

    def kill(self):
        before = dict(self.config)
        self.edit()
        self.run(self.rng.choice((("up",), ("down",))), kill=(self.rng.randint(2, 25), 0))
        self.config = before
        self.lab.write(before)

    def move(self):
        print("the folder moves")
        with self.lab.moved():
            for command in (("gc",), ("up",), next(self.applying)):
                done = self.run(command)
                assert done.returncode == 0 or "renamed" in done.stderr or "No active" in done.stdout

    def copy(self):
        print("in a copy of the folder")
        with self.lab.copy() as folder:
            for command in (("down",), ("up",), next(self.halting)):
                self.run(command, replace(self.lab.forge, folder=folder))


def _is_empty(faults):
    return not faults


def check_down_keeps_what_opens_kept_data(session):
    session.config |= {"db": True, "volume": "keep"}
    session.lab.write(session.config)
    session.converge()
    kept = {mark for mark in session.lab.marks if mark.place in ("volume", "secret")}
    assert session.run(("down",)).returncode == 0
    session.converge()
    assert kept <= session.lab.marks


@pytest.fixture
def lab(request, tmp_path):
    """On Docker, the cluster is an existing one, which an embedded lab provides."""
    env = {"XDG_STATE_HOME": str(tmp_path / "xdg"), "DB_PASSWORD": model.PASSWORD}
    env |= {"FORGE_RUNTIME": request.param, "DOCKER_HOST": f"unix://{tmp_path}/no-engine"}
    engine = provider = kubeconfig = None
    if request.param == "docker":
        engine = request.getfixturevalue("docker")
        if engine.image_id(model.IMAGE) is None:
            files = python_files()
            tree = tar(files | compiled(files) | {"/usr/bin/registry": model.REGISTRY})
            import_tree(engine, model.IMAGE, tree, "VOLUME /data/inner")
        env["DOCKER_HOST"] = f"unix://{engine.socket_path}"
        provider = ForkedForge(tmp_path / "provider", env | {"FORGE_RUNTIME": "embedded"}, 300)
        provider.folder.mkdir()
        spec = {"runtime": {}, "images": [{"name": model.IMAGE, "process": []}], "clusters": [{"name": "c"}]}
        head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
        name = {"metadata": {"name": f"p{secrets.token_hex(4)}"}}
        (provider.folder / "forge.yaml").write_text(json.dumps(head | name | {"spec": spec}))
        provider("up")
        kubeconfig = provider.folder / ".forge/clusters/c/kubeconfig"
    made = MarkedLab(ForkedForge(tmp_path / f"d{secrets.token_hex(4)}", env, 300), engine, kubeconfig)
    yield made
    made.forge("down")
    if provider:
        provider("down")
        for volume in engine.run("volume", "ls", "--quiet", f"--filter=name={made.name}").split():
            engine.run("volume", "rm", volume)


def _long_cases(runtime, *marks):
    for seed in some_of(range(13)):
        yield pytest.param(runtime, seed, 8, marks=(*marks, pytest.mark.long))


@pytest.mark.parametrize(
    ("lab", "seed", "rounds"),
    [
        pytest.param("embedded", 0, 3, marks=pytest.mark.slow),
        *_long_cases("embedded"),
        *_long_cases("docker", pytest.mark.docker),
    ],
    indirect=["lab"],
)
def test_data_goes_only_as_announced(lab, seed, rounds):
    session = Session(lab, seed)
    session.play(rounds)
    check_down_keeps_what_opens_kept_data(session)


@pytest.mark.long
@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_the_property_fails_without_the_policy(lab):
    lab.forge = UngatedForge(lab.folder, lab.forge.env, lab.forge.timeout_s)
    with pytest.raises(AssertionError, match="lost without notice"):
        Session(lab, 0).play(4)


class UngatedForge(ForkedForge):
    def _fork(self, arguments, prepare):
        return super()._fork(arguments, prepare or _let_every_command_delete)


def _let_every_command_delete():
    from forge.plan.data_safety.deletion_policy import DeletionPolicy

    DeletionPolicy.admit = lambda policy, _: policy
    DeletionPolicy.check = lambda *_: None

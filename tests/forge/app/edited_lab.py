"""A lab of containers on a fake machine, whose files a test edits."""

import json
import re
import time
from dataclasses import replace

import yaml

from forge.app import up
from forge.errors import Unhealthy
from forge.plan.data_safety.deletion_policy import TEST
from forge.plan.values import Key
from forge.testing.old_code import OldCodeGuard
from tests.forge.kit.compose import write_files
from tests.forge.kit.fake_lab import HEAD, FakeLab
from tests.kit.eventually import eventually

FILES = [
    *("app/web.py", "app/seed.py", "app/page.html", "migrations/0001.sql", "schema.sql", "README.md"),
    *("tests/kit.py", "tests/nginx/site.conf", "nginx.conf", "init/1.sql", "data/nodes.yaml"),
]
PROJECT = {"volumes": [".:/srv"]}
JOB = {"job": True, "args": ["exit", "0"]}
DB = {"volumes": ["rows:/data"]}
RESET = "reset"
RESET_IF_RUN = "reset if it has run"


class Project(FakeLab):
    spec = {"volumes": [{"name": "rows"}]}  # noqa: RUF012 - replaced, never changed

    @classmethod
    def made_in(cls, tmp_path, monkeypatch):
        monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
        monkeypatch.setenv("GIT_CEILING_DIRECTORIES", str(tmp_path))
        write_files(tmp_path / "lab", dict.fromkeys(FILES, "first"))
        return cls(tmp_path / "lab")

    def set(self, **fields):
        self.spec = self.spec | fields

    def declare(self, **services):
        self.services = services
        listed = [{"name": name, "image": "app:1", "job": False, **one} for name, one in services.items()]
        fields = self.spec | {"services": listed}
        self.write(HEAD + "".join(f"  {name}: {json.dumps(value)}\n" for name, value in fields.items()))

    def start(self, **services):
        self.declare(**services)
        self.settle()
        assert self.up()[1].is_complete
        self.settle()

    def start_again(self, name):
        key = Key("service", name)
        request = replace(self.request, only=(key,), replace=(str(key),))
        assert up.up(self.lab, self.listener, self.cancel, request, "service restart")[1].is_complete
        self.settle()

    def settle(self):
        """Wait until the file system's coarse clock has passed the present moment."""
        now, marker = time.time(), self.folder.parent / "clock"
        eventually(lambda: marker.touch() or marker.stat().st_ctime, lambda at: at > now)

    def edit(self, name, text="edited"):
        self.settle()
        if name.startswith("-"):
            (self.folder / name[1:]).unlink()
        else:
            write_files(self.folder, {name: text})
        self.settle()

    def test(self, *, ignores_edits=False, **flags):
        """Update the lab as tests do. Return the replaced services, RESET, or the error's advice.

        That is `ask` with the jobs that need `restartOnChange`, `who migrates`, and then its commands.
        """
        before = {thing.id for thing in self.machine.containers.values()}
        guard = OldCodeGuard(self.lab, ignores_edits=ignores_edits, **flags)
        request = replace(self.request, repeats_one_offs=False, guard=guard)
        try:
            assert up.up(self.lab, self.listener, self.cancel, request, TEST)[1].is_complete
        except Unhealthy as error:
            self.refusal = error
            if error.hint.startswith("reset"):
                return RESET
            if error.hint.startswith("if the file has run"):
                return RESET_IF_RUN
            asked = [f"ask {jobs}" for jobs in re.findall("list the files that (.*) must run", error.hint)]
            asked += ["who migrates"] if "list the migrations' folder" in error.hint else []
            advice = error.hint.partition(" test again")[0]
            return ", ".join([*asked, *re.findall("`praxis-forge ([^`]*)`", advice)])
        return " ".join(one.key.name for one in self.machine.containers.values() if one.id not in before)

    def block(self):
        """Return the `spec` that the last refusal has suggested."""
        lines = self.refusal.snippet
        return yaml.safe_load("\n".join(lines[lines.index("spec:") :]))["spec"] or {}

    def paste(self):
        block = self.block()
        lines = {entry.pop("name"): entry for entry in block.pop("services", ())}
        self.set(**block)
        self.declare(**{name: fields | lines.get(name, {}) for name, fields in self.services.items()})

"""A lab on a fake machine: a folder with a forge.yaml, and the use cases bound to the machine."""

import threading
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from pathlib import Path

from forge.app import down as down_case
from forge.app import up as up_case
from forge.app.lab import LabOptions, LocatedLab, find
from forge.app.up import RunListener, RunOptions
from forge.plan.interfaces.host import Host
from forge.plan.reports.run import ActionEvent, RunOutcome
from forge.plan.values import Plan
from tests.forge.kit.fake_host import FakeHost, Machine
from tests.forge.kit.plans import plan_text

HEAD = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: lab}
spec:
  runtime: {provider: docker}
"""


def file(*services: str, name: str = "lab") -> str:
    """A forge.yaml of services, each a YAML flow mapping without its braces."""
    lines = [f"    - {{image: 'app:1', {text}}}" for text in services]
    head = HEAD.replace("name: lab", f"name: {name}")
    return head + ("  services:\n" + "\n".join(lines) + "\n" if lines else "")


CHECK = "healthCheck: {type: tcp, port: 80, interval: 20ms, timeout: 20ms, retries: 3}, ports: [{host: %d, container: 80}]"


def checked(port: int) -> str:
    """Return a fast health check and the port that it probes."""
    return CHECK % port


@dataclass
class FakeLab:
    """A lab on a fake machine. notes, events, plans: output recorded from recent commands."""

    folder: Path
    machine: Machine = field(default_factory=Machine)
    notes: list[str] = field(default_factory=list)
    events: list[ActionEvent] = field(default_factory=list)
    cancel: threading.Event = field(default_factory=threading.Event)
    parallel: int = 8

    @property
    def lab(self) -> LocatedLab:
        return find(LabOptions(config=self.folder / "forge.yaml", lock_timeout_s=0.2))

    def write(self, text: str) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        (self.folder / "forge.yaml").write_text(text)

    def open_host(self, runtime: str, _: Path) -> Host:
        return FakeHost(self.machine, runtime)

    @property
    def request(self) -> RunOptions:
        return RunOptions(parallel=self.parallel, open_host=self.open_host)

    @property
    def listener(self) -> RunListener:
        return RunListener(self.notes.append, lambda _: None, self.events.append)

    def up(self, request: RunOptions | None = None) -> tuple[Plan, RunOutcome]:
        return up_case.up(self.lab, self.listener, self.cancel, request or self.request)

    def up_deleting(self) -> tuple[Plan, RunOutcome]:
        """Run `up --delete-data`."""
        return self.up(replace(self.request, deletes_data=True))

    def plan(self) -> str:
        return plan_text(up_case.plan(self.lab, self.notes.append, self.request).plan)

    def down(self) -> RunOutcome | None:
        ended = down_case.down(self.lab, self.listener, self.cancel, request=self.request)
        down_case.remove_empty_state_dir(self.lab)
        return None if ended is None else ended[1]

    def running(self) -> set[str]:
        return {thing.key.name for thing in self.machine.containers.values() if thing.running}


OpenHost = Callable[[str, Path], Host]

"""A generated Compose project whose programs report their starts, their signals and their data."""

import json
from dataclasses import dataclass

from tests.forge.kit.compose import BOX, write_files
from tests.kit.eventually import eventually

PROGRAM = """
say() { echo "$NAME $*" >>/shared/events; }
for signal in TERM USR1; do trap "say signal $signal; sleep 0.3; echo saved >>/data/rows; say end; exit 0" $signal; done
echo $VERSION >>/data/rows
say start $(cat /data/rows)
[ $KIND = server ] || exit 0
sleep 900 & wait
"""


@dataclass
class Member:
    """A service. kind: server, job (another waits for its completion) or one-off."""

    kind: str
    needs: list[str]
    signal: str
    volume: str
    version: int = 0


def generate(rng):
    """Return services by name. The last is a server that waits for every job."""
    kinds = ["server", *rng.sample(["server", "job", "one-off"], 2), "server"]
    members = {}
    for number, kind in enumerate(kinds):
        name = f"s{number}"
        needs = [other for other, one in members.items() if one.kind == "job" or rng.random() < 0.6]
        volume = rng.choice([f"{name}:/data", f"./{name}:/data", "/data"])
        members[name] = Member(kind, needs, rng.choice(["SIGTERM", "SIGUSR1"]), volume)
    return members


def needed_by(name, members):
    found = set(members[name].needs)
    for other in members[name].needs:
        found |= needed_by(other, members)
    return found


class Side:
    """The project under one tool, in a folder of its own. container: a format for a service's container."""

    def __init__(self, lab, members, run, container):
        self.lab = lab
        self.members = members
        self.run = run
        self.container = container.format
        self._events = lab.folder / "shared/events"
        write_files(lab.folder, {"shared/program": PROGRAM, "shared/events": ""})

    def write(self):
        services = {}
        for name, one in self.members.items():
            depends_on = {}
            for other in one.needs:
                condition = "completed_successfully" if self.members[other].kind == "job" else "started"
                depends_on[other] = {"condition": f"service_{condition}"}
            services[name] = {
                "image": BOX,
                "command": ["sh", "/shared/program"],
                "environment": {"NAME": name, "KIND": one.kind, "VERSION": f"v{one.version}"},
                "volumes": ["./shared:/shared", one.volume],
                "stop_signal": one.signal,
                "depends_on": depends_on,
            }
        project = {"services": services, "volumes": {name: {} for name in services}}
        write_files(self.lab.folder, {"compose.yaml": json.dumps(project)})

    def running(self):
        """Return the container id of each service that runs."""
        rows = dict(map(str.split, self.lab.docker("ps", "--format={{.Names}} {{.ID}}").splitlines()))
        return {name: rows[self.container(name)] for name in self.members if self.container(name) in rows}

    def play(self, action, name):
        """Return what runs after an action, and what the programs have reported during it."""
        before = self.running()
        self._events.write_text("")
        self.write()
        if action.startswith("docker"):
            self.lab.docker(action.split()[1], self.container(name))
        else:
            self.run("up" if action == "edit" else action)

        def has_settled():
            started = [name for name, id_ in self.running().items() if before.get(name) != id_]
            said = self._events.read_text()
            return all(self.members[name].kind == "server" and f"{name} start" in said for name in started)

        eventually(has_settled)
        return set(self.running()), self._events.read_text().splitlines()

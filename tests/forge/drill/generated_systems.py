"""Draw small systems with known recovery bugs, and compare a drill's verdict with what really happened."""

import json
import random
from dataclasses import asdict, dataclass
from pathlib import Path

from tests.forge.drill import generated_program
from tests.kit.ports import free_port

SOURCE = Path(generated_program.__file__).read_text()
FLAGS = (
    "--url=http://web/",
    "--hold=4s",
    "--rest=500ms",
    "--recovery=12s",
    "--rate=5",
    "--request-timeout=10s",
)
PERIODS_S = {"busy": 0.2, "poller": 1.7, "slow-poller": 11, "subscriber": 0.2, "consumer": 0.7}


@dataclass(frozen=True)
class Caller:
    """check_s: the interval of a health check that calls the store. grumbles: it logs errors after a return."""

    name: str
    store: str
    style: str = "page"
    bug: str = ""
    keeps_connection: bool = True
    period_s: float = 0
    check_s: int = 0
    depends_on: tuple[str, ...] = ()
    logs: bool = True
    grumbles: bool = False
    noise_s: int = 0


@dataclass(frozen=True)
class System:
    callers: tuple[Caller, ...]
    stops: bool

    @property
    def doubtful_pairs(self):
        """The pairs that may get no verdict although they work.

        A silent worker counts as a caller of a store that it depends on and never uses. And a slow poller's
        only call may fall within a run of its health check.
        """
        pairs = set()
        for one in self.callers:
            if one.style == "slow-poller":
                pairs |= {(one.name, store) for store in one.depends_on if store != one.store or one.check_s}
        return pairs

    @property
    def flags(self):
        return (*FLAGS, "--stop") if self.stops else FLAGS


def draw_system(seed):
    """Every second system has one worker with a bug."""
    draw = random.Random(seed)
    stores = ["ledger", "bulletin"][: draw.choice((1, 1, 1, 2))]
    callers = [Caller("web", stores[0], keeps_connection=draw.random() < 0.5, depends_on=(stores[0],))]
    for name in ["mailer", "indexer"][: draw.randint(1, 2)]:
        has_bug = seed % 2 == 1 and name == "mailer"
        # The workers with a bug take each style in turn.
        style = list(PERIODS_S)[seed // 2 % len(PERIODS_S)] if has_bug else draw.choice(list(PERIODS_S))
        callers.append(_draw_worker(draw, name, style, stores, has_bug))
    return System(tuple(callers), stops=draw.random() < 0.85)


def _draw_worker(draw, name, style, stores, has_bug):
    store = draw.choice(stores)
    bugs = ["joins-once"] if style == "consumer" else ["dies", "dies", "survives-once", "exits"]
    # A slow poller without `depends_on` is invisible, and so are new errors among old ones.
    depends_on = draw.choice([(store,), (store,), tuple(stores), (store,) if style == "slow-poller" else ()])
    return Caller(
        name,
        store,
        style,
        bug=draw.choice(bugs) if has_bug else "",
        keeps_connection=style in ("busy", "subscriber") or (style == "consumer" and draw.random() < 0.5),
        period_s=PERIODS_S[style],
        check_s=draw.choice((0, 0, 2, 5)) if style != "poller" else draw.choice((0, 1, 2, 5)),
        depends_on=depends_on,
        logs=draw.random() < 0.7,
        grumbles=draw.random() < 0.3,
        noise_s=0 if has_bug else draw.choice((0, 0, 0, 3)),
    )


def _settings(system):
    """Yield each service's name and settings, and its `Caller` unless it is a store."""
    ports = {caller.store: free_port() for caller in system.callers}
    for store, port in ports.items():
        yield store, {"port": port}, None
    for caller in system.callers:
        yield caller.name, asdict(caller) | {"port": ports[caller.store], "own_port": free_port()}, caller


def _command(role, settings):
    return ["python3", "-u", "-c", SOURCE, role, json.dumps(settings)]


def compose_services(system, image):
    services = {}
    stores = {caller.store for caller in system.callers}
    for name, settings, caller in _settings(system):
        role = "store" if caller is None else "web" if name == "web" else "worker"
        service = services[name] = {
            "image": image,
            "command": _command(role, settings),
            "stop_signal": "SIGKILL",
        }
        if caller is None:
            continue
        service["depends_on"] = sorted(stores.intersection(caller.depends_on))
        if name == "web":
            service["ports"] = [f"127.0.0.1::{settings['own_port']}"]
        if caller.check_s:
            test = ["CMD", *_command("check", settings)]
            service["healthcheck"] = {"test": test, "interval": f"{caller.check_s}s", "retries": 30}
    return services


def lab_services(system):
    """The same services for forge.yaml. They read the program from `program.py`."""

    def as_file(command):
        return ["python3", "-u", "program.py", *command[-2:]]

    services = []
    for name, one in compose_services(system, "").items():
        service = {"name": name, "command": as_file(one["command"]), "job": False}
        service |= {"dependsOn": one.get("depends_on", []), "ports": one.get("ports", [])}
        if check := one.get("healthcheck"):
            service["healthCheck"] = {"type": "exec", "command": as_file(check["test"]), "timeout": "10s"}
        services.append(service)
    return services


def struck_callers(system, forge):
    return {one.name for one in system.callers if generated_program.STRUCK in forge("logs", one.name).stdout}


def wrong_verdicts(report, struck):
    """Return what the content of `drill.json` gets wrong, given the callers whose bugs have struck."""
    blamed = {finding["service"] for row in report["targets"] for finding in row["findings"]}
    named = {pair["caller"] for pair in report["pairs"] if pair["outcome"] not in ("recovered", "not-tested")}
    wrong = [f"{name} is broken, but was not named" for name in struck - named - blamed]
    wrong += [f"{name} works, but has a finding" for name in blamed - struck]
    if struck and report["passed"]:
        wrong.append("a broken system has passed")
    return wrong

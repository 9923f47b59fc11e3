"""Sites without Kubernetes: their folders, and their processes on loopback addresses."""

import io
import json
import re
import ssl
import subprocess
import sys
import time
from contextlib import redirect_stderr, redirect_stdout
from dataclasses import dataclass, field
from pathlib import Path

import httpx
import yaml

from grid.admin.main import main as grid_admin
from tests.grid.kit.chart_sites import ask

BUDGET = {"mode": "enforce", "tenants": [{"tenantId": "admin", "capUsd": 100}]}
# `ask` takes one token, so each answer costs one cent. Gossip carries whole cents.
QUOTA = {"filter": "quota", "prices": {"*": {"input": 0, "output": 10_000}}}
_QUOTA_PLACE = "# Add filters such as quota or rate_limit here."
_DEADLINE_S = 120


def wait_for(look, expected):
    """Poll until *look* returns *expected*."""
    deadline = time.monotonic() + _DEADLINE_S
    while (seen := look()) != expected:
        assert time.monotonic() < deadline, f"still {seen!r}, not {expected!r}"
        time.sleep(0.2)


def edit_yaml(path, change):
    document = yaml.safe_load(path.read_text())
    change(document)
    path.write_text(yaml.safe_dump(document))


def active_members(sites):
    """Name the GridSites that are verified and not known to be gone."""
    names = set()
    for site in sites:
        status = site.get("status") or {}
        conditions = {each["type"]: each["status"] for each in status.get("conditions", ())}
        if status.get("phase") == "Active" and conditions.get("MemberAlive") != "False":
            names.add(site["metadata"]["name"])
    return names


def spent_cents(network_status):
    budgets = network_status.get("budgetStatus")
    return round(budgets[0]["spendUsd"] * 100) if budgets else None


@dataclass
class HostSite:
    """The folder that `grid-admin --host` wrote for the site at *address*."""

    folder: Path
    address: str
    processes: dict[str, subprocess.Popen] = field(default_factory=dict)

    def start(self, *parts):
        commands = {
            "operator": ["grid.reconcile.main", "--dir", self.folder],
            "provider": ["edge", "-c", self.folder / "provider.yaml"],
            "edge": ["edge", "-c", self.folder / "edge.yaml"],
        }
        for part in parts or commands:
            with (self.folder / f"{part}.log").open("ab") as log:
                argv = [sys.executable, "-m", *commands[part]]
                self.processes[part] = subprocess.Popen(argv, stdout=log, stderr=log)

    def kill(self, *parts):
        for part in parts or list(self.processes):
            process = self.processes.pop(part)
            process.kill()
            process.wait()

    def edit_network(self, **fields):
        edit_yaml(self.folder / "resources/network.yaml", lambda network: network["spec"].update(fields))

    def set_budget(self):
        self.edit_network(budgetPolicy=BUDGET)
        config = self.folder / "edge.yaml"
        assert _QUOTA_PLACE in config.read_text()
        config.write_text(config.read_text().replace(_QUOTA_PLACE, f"- {json.dumps(QUOTA)}"))

    def status(self, plural, name):
        path = self.folder / "state/objects" / plural / f"{name}.json"
        try:
            return json.loads(path.read_text())["object"]["status"] or {}
        except FileNotFoundError:
            return {}

    def members(self):
        names = [path.stem for path in self.folder.glob("state/objects/gridsites/*.json")]
        return active_members(
            {"metadata": {"name": name}, "status": self.status("gridsites", name)} for name in names
        )

    def cents(self):
        return spent_cents(self.status("gridnetworks", "production"))

    def ask(self, model):
        """Send one request to the site's edge. Return "ok", or what went wrong."""
        header = (self.folder / "secrets/api-key.header").read_text().strip().split(": ")
        context = ssl.create_default_context(cafile=self.folder / "public.crt")
        url = f"https://{self.address}:9443"
        with httpx.Client(
            base_url=url, verify=context, headers=[header], trust_env=False, timeout=60
        ) as client:
            return ask(client, model)


def status(*flags):
    """Run `grid-admin status`. Return its exit code, and its output with single spaces."""
    output = io.StringIO()
    with redirect_stdout(output), redirect_stderr(output):
        code = grid_admin(["status", *map(str, flags)])
    return code, re.sub(" +", " ", output.getvalue())


def await_status(flags, code, *phrases):
    """Wait until `grid-admin status` has this exit code and all the *phrases*. Return its output."""
    deadline = time.monotonic() + _DEADLINE_S
    while True:
        found, output = status(*flags)
        if found == code and all(phrase in output for phrase in phrases):
            return output
        assert time.monotonic() < deadline, f"exit code {found}:\n{output}"
        time.sleep(0.3)

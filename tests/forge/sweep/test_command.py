"""`fault sweep` on embedded labs."""

import json
import signal
import threading
from contextlib import contextmanager, nullcontext
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from forge.api import open_lab
from forge.fault_run.probes import RequestFailed, parse_url, run_command, url_probe
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import processes_left
from tests.kit.eventually import eventually
from tests.kit.ports import dead_port, free_port

pytestmark = pytest.mark.slow

SWEEP = (
    "fault",
    "sweep",
    "--hold=1s",
    "--rest=200ms",
    "--rate=5",
    "--request-timeout=20s",
    "--report=report",
)
URL = "--url=http://proxy/"


@contextmanager
def template(name, folder):
    env = {
        "FORGE_RUNTIME": "embedded",
        "XDG_STATE_HOME": str(folder / "xdg"),
        "http_proxy": f"http://127.0.0.1:{dead_port()}",
    }
    forge = ForkedForge(folder, env, 600)
    forge("config", "init", "--template", name)
    yield forge
    forge("down")
    assert processes_left(folder) == {}


@pytest.fixture(scope="module")
def forge(tmp_path_factory):
    with template("failover", tmp_path_factory.mktemp("sweep")) as forge:
        yield forge


def outcomes(forge):
    report = json.loads((forge.folder / "report/sweep.json").read_text())
    return {row["name"]: row["outcome"] for row in report["faults"]}


@pytest.mark.long
def test_an_expected_outage_passes(forge):
    output = forge(*SWEEP, URL, "kill:proxy", "--expect=proxy").stdout
    assert "down until restored, expected" in output
    page = (forge.folder / "report/timeline.html").read_text()
    assert page.index("Single points of failure") < page.index("kill:proxy") < page.index("<svg")
    assert "kill service/proxy" not in page
    assert "<td>unknown" not in page


def test_rows_after_a_lab_that_never_recovered_are_not_judged(forge):
    """The command stands for a client that stays broken once it has seen a fault."""
    forge("up")
    notice_a_pause = """grep -qs '"pause"' .forge/state.json && touch broken"""
    command = f"--command={notice_a_pause}; test ! -e broken || {{ echo gone >&2; exit 3; }}"
    swept = forge(*SWEEP, command, "--recovery=1s", "standby", "--skip=kill:*", check=6)
    assert "exit code 3 gone" in swept.stdout
    assert outcomes(forge) == {
        "pause:standby": "broken",
        "partition:standby": "not-judged",
        "kill:standby": "skipped",
    }


@pytest.mark.long
@pytest.mark.parametrize("number", [signal.SIGINT, pytest.param(signal.SIGTERM, marks=pytest.mark.long)])
def test_a_signal_restores_the_lab(forge, number):
    with forge.running(*SWEEP, URL, "kill:primary", "--hold=10m") as sweep:
        eventually(lambda: forge.data("fault", "list")["faults"], bool)
        sweep.send_signal(number)
        assert sweep.wait(120) == 128 + number
    assert outcomes(forge) == {"kill:primary": "not-judged"}
    assert forge.data("fault", "list")["faults"] == []
    forge("status")


def test_a_failing_baseline_ends_the_sweep_and_shows_no_password(forge):
    done = forge(*SWEEP, f"--url=http://me:hunter2@127.0.0.1:{dead_port()}/", "--recovery=100ms", check=6)
    assert "FG0940" in done.stderr
    assert "refused" in done.stderr
    assert "hunter2" not in done.stdout + done.stderr
    assert not (forge.folder / "report/sweep.json").exists()


@pytest.mark.parametrize(
    "flags",
    [
        [],
        ["--url=localhost:80"],
        [URL, "--command=true"],
        [URL, "--hold=0"],
        [URL, "--report=."],
        ["--command=true", "-k"],
    ],
)
def test_bad_flags_start_nothing_and_delete_nothing(flags, tmp_path):
    with template("failover", tmp_path) as forge:
        (tmp_path / "logs").mkdir()
        forge("fault", "sweep", *flags, check=2)
        assert [(tmp_path / name).exists() for name in (".forge", "logs")] == [False, True]


class Redirects(BaseHTTPRequestHandler):
    """/STATUS?LOCATION"""

    def do_GET(self):
        status, _, location = self.path[1:].partition("?")
        self.send_response(int(status))
        self.send_header("Location", location or self.path)
        self.end_headers()


@pytest.mark.parametrize(
    ("path", "error"),
    [
        ("302?/200", ""),
        ("302?/500", "status 500"),
        ("302", "status 302"),
        ("302?http://127.0.0.1:1/", "leads away"),
    ],
)
def test_a_redirect_is_no_success_by_itself(forge, path, error):
    with HTTPServer(("127.0.0.1", 0), Redirects) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = parse_url(f"http://127.0.0.1:{server.server_port}/{path}")
        expectation = pytest.raises(RequestFailed, match=error) if error else nullcontext()
        with url_probe(open_lab(forge.folder), url, 60) as probe, expectation:
            probe()
        server.shutdown()


@pytest.mark.needs("curl")
def test_a_command_reaches_this_machine_without_the_proxy(monkeypatch):
    monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{dead_port()}")
    monkeypatch.setenv("no_proxy", "example.test")
    with HTTPServer(("127.0.0.1", 0), Redirects) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        with pytest.raises(RequestFailed, match="418"):
            run_command(f"curl -fsS http://127.0.0.1:{server.server_port}/418", 60)


@pytest.mark.long
def test_each_part_of_a_chain_of_clusters_is_a_single_point_of_failure(tmp_path):
    with template("two-clusters", tmp_path) as forge:
        config = tmp_path / "forge.yaml"
        config.write_text(config.read_text().replace("18090", str(free_port())))
        forge.env.pop("http_proxy")
        report = forge.data(*SWEEP, "--url=http://door/", "--hold=2s", check=6)
    assert sorted(report["singlePointsOfFailure"]) == [
        "door",
        "east",
        "east/echo/deployment/echo",
        "west",
        "west/echo/deployment/echo",
    ]
    assert list(outcomes(forge).values()) == ["down"] * 11

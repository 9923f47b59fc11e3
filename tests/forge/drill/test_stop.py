"""`fault drill --stop` on processes: the second outage is a real restart of the dependency."""

import subprocess
import sys

import pytest

from tests.forge.drill.test_embedded import URL, on_own_port
from tests.forge.kit.drilled import QUICK, STORE, SUBSCRIBER, WEB, culprits, drill, pairs
from tests.forge.kit.sweeps import embedded_lab

pytestmark = pytest.mark.slow

AT_SECOND_START = "import os, time\nis_second = os.path.exists('../ran')\nopen('../ran', 'w')\n"
HEALTHY = {"healthCheck": {"type": "exec", "command": ["true"]}}
QUITS_AT_GOODBYE = SUBSCRIBER.replace(
    "        connection.recv(1)\n", "        connection.recv(1) or sys.exit(1)\n"
)
POLLER = """
import os, socket, time
while not time.sleep(2):
    try:
        socket.create_connection(("store", 7000)).close()
    except OSError:
        if os.path.exists("../stopped") and os.environ["MODE"] == "dies":
            time.sleep(9999)
"""
RARE_POLLER = """
import os, socket, time
def await_file(name):
    while not os.path.exists(name):
        time.sleep(0.1)
def poll():
    socket.create_connection(("store", 7000)).close()
await_file("../requests")
while os.path.getsize("../requests") < 22:
    poll()
    time.sleep(0.2)
await_file("../stopped")
while os.environ["MODE"] == "fixed" and not time.sleep(1):
    try:
        poll()
    except OSError:
        pass
time.sleep(9999)
"""
"""It calls until the middle of the baseline, and its next call meets the stop."""
COUNTS_REQUESTS = WEB.replace(
    "        ask()\n", "        ask()\n        open('../requests', 'a').write('.')\n"
)
SAYS_IT_STOPS = "import os, signal\nsignal.signal(15, lambda *_: (open('../stopped', 'w'), os._exit(0)))\n"


def lab_of(tmp_path, store=STORE, web=WEB, worker=None, mode="fixed", **fields):
    files = {"store.py": store, "web.py": web}
    services = [
        {"name": "store", "command": "python3 store.py", "job": False, **fields},
        {"name": "web", "command": "python3 web.py", "env": {"MODE": "fixed"}, "ports": ["127.0.0.1::8000"]},
    ]
    if worker:
        files["worker.py"] = worker
        services.append(
            {"name": "worker", "command": "python3 worker.py", "env": {"MODE": mode}, "job": False}
        )
    return embedded_lab(tmp_path / "lab", {"services": services}, on_own_port(files))


def test_a_worker_that_quits_at_an_orderly_close_is_a_finding(tmp_path):
    with lab_of(tmp_path, worker=QUITS_AT_GOODBYE) as forge:
        output, rows = drill(forge, URL, "--stop", check=6)
        assert (culprits(rows["store"]), rows["store"]["refusals"], rows["store"]["stops"]) == (
            ["worker"],
            1,
            1,
        )
        assert output.index("stops and starts store") < output.index("TARGET")
        assert "worker never recovered after store was stopped and started again" in output


@pytest.mark.long
def test_without_stop_nothing_is_stopped_and_the_pass_says_so(tmp_path):
    with lab_of(tmp_path, store=SAYS_IT_STOPS + STORE, worker=QUITS_AT_GOODBYE) as forge:
        output, _ = drill(forge, URL, "--restart", check=0)
        assert not (tmp_path / "stopped").exists()
        (last,) = (line for line in output.splitlines() if "a restart was not: praxis-forge" in line)
        assert last.endswith("--stop")


@pytest.mark.long
@pytest.mark.parametrize(("mode", "code"), [("dies", 6), ("fixed", 0)])
def test_a_poller_must_call_again_after_a_stop(tmp_path, mode, code):
    with lab_of(tmp_path, store=SAYS_IT_STOPS + STORE, worker=POLLER, mode=mode) as forge:
        drill(forge, URL, "--stop", "--hold=3s", "--recovery=5s", check=code)
        assert (pairs(forge)["worker"] == "recovered") == (code == 0)


@pytest.mark.long
@pytest.mark.parametrize(
    ("mode", "code", "outcome"), [("dies", 6, "did-not-reconnect"), ("fixed", 0, "not-tested")]
)
def test_so_must_a_poller_that_the_refusal_has_missed(tmp_path, mode, code, outcome):
    with lab_of(tmp_path, SAYS_IT_STOPS + STORE, COUNTS_REQUESTS, RARE_POLLER, mode) as forge:
        drill(forge, URL, "--stop", "--recovery=5s", check=code)
        assert pairs(forge)["worker"] == outcome


@pytest.mark.long
def test_the_recovery_time_begins_once_the_store_listens(tmp_path):
    with lab_of(tmp_path, store=f"{AT_SECOND_START}time.sleep(15 * is_second)\n{STORE}") as forge:
        output, _ = drill(forge, URL, "--stop", "--recovery=5s", check=0)
        assert "Connection resets and a restart of store were tested." in output


@pytest.mark.long
def test_a_store_that_does_not_come_back_gives_no_verdict(tmp_path):
    with lab_of(tmp_path, store=f"{AT_SECOND_START}assert not is_second, 'corrupt'\n{STORE}") as forge:
        output, rows = drill(forge, URL, "--stop", check=6)
        assert (rows["store"]["outcome"], rows["store"]["findings"]) == ("not-judged", [])
        assert "store did not come back after its stop" in output
        assert "corrupt" in output


@pytest.mark.long
@pytest.mark.parametrize(
    ("is_curable", "fields", "outcome"),
    [
        pytest.param(True, HEALTHY, "broken", id="a restart cures it, and the store has a health check"),
        pytest.param(True, {}, "not-judged", id="the store may only have been slow"),
        pytest.param(False, HEALTHY, "not-judged", id="the store has lost its data"),
    ],
)
def test_requests_fail_although_the_caller_has_reconnected(tmp_path, is_curable, fields, outcome):
    had_stopped = "os.path.exists('../stopped')" if is_curable else "False"
    check = "        ask()\n        assert is_new or not os.path.exists('../stopped'), 'NOSCRIPT'\n"
    web = f"import os\nis_new = {had_stopped}\n" + WEB.replace("        ask()\n", check)
    with lab_of(tmp_path, store=SAYS_IT_STOPS + STORE, web=web, **fields) as forge:
        output, rows = drill(forge, URL, "--stop", "--restart", "--recovery=8s", check=6)
        assert (rows["store"]["outcome"], "NOSCRIPT" in output) == (outcome, True)
        assert ("may be empty or still starting" in output) == (outcome == "not-judged")
        assert ("Restarting web cured it" in output) == is_curable


@pytest.mark.long
@pytest.mark.parametrize(("grace", "is_killed"), [("60s", False), ("1s", True)])
def test_a_stop_takes_the_services_own_grace_period(tmp_path, grace, is_killed):
    saves_slowly = SAYS_IT_STOPS.replace("(open(", "(__import__('time').sleep(12), open(")
    with lab_of(tmp_path, store=saves_slowly + STORE, stopGracePeriod=grace) as forge:
        done = forge("fault", "drill", URL, "--stop", *QUICK)
        assert ("killed with SIGKILL after 1 s" in done.stderr) == is_killed
        assert (tmp_path / "stopped").exists() != is_killed


@pytest.mark.long
def test_after_a_killed_drill_the_next_commands_name_the_restore(tmp_path):
    with lab_of(tmp_path, store=SAYS_IT_STOPS + STORE) as forge:
        argv = [sys.executable, "-m", "forge", "fault", "drill", URL, "--stop", *QUICK, "--hold=6s"]
        with subprocess.Popen(argv, cwd=forge.folder, env=forge.environ, stdout=subprocess.DEVNULL) as child:
            while not (tmp_path / "stopped").exists():
                with pytest.raises(subprocess.TimeoutExpired):
                    child.wait(0.1)
            child.kill()
        assert "stop  service/store" in forge("fault", "list").stdout
        assert "fault restore --all" in forge("status", check=None).stdout
        assert "fault restore --all" in forge("fault", "drill", URL, *QUICK, check=0).stderr

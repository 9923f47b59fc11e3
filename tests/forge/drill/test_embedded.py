"""A drill of processes, without a container engine."""

import os
import re
import shlex
import subprocess
import sys
from contextlib import suppress

import pytest

from tests.forge.kit.drilled import FINISHER, QUICK, STORE, SUBSCRIBER, WEB, WORKER, culprits, drill, pairs
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

URL = "--url=http://web/"


def lab_of(tmp_path, **programs):
    """A store and its callers, each given as its program and its mode."""
    services = [{"name": "store", "command": "python3 store.py"}]
    files = {"store.py": STORE}
    for name, (program, mode) in programs.items():
        files[f"{name}.py"] = program
        service = {
            "name": name,
            "command": f"python3 {name}.py",
            "env": {"MODE": mode},
            "dependsOn": ["store"],
        }
        services.append(service | ({"ports": ["127.0.0.1::8000"]} if name == "web" else {"job": False}))
    return embedded_lab(tmp_path / "lab", {"services": services}, on_own_port(files))


def on_own_port(files):
    """A drill with --command stops if another lab's store holds the same port of this machine."""
    port = str(free_port())
    return {name: text.replace("7000", port) for name, text in files.items()}


def test_an_idle_subscriber_passes_only_if_it_comes_back_or_is_skipped(tmp_path):
    with lab_of(
        tmp_path, web=(WEB, "fixed"), deaf=(SUBSCRIBER, "keeps"), alert=(SUBSCRIBER, "fixed")
    ) as forge:
        output, rows = drill(forge, URL, "--recovery=5s", "--restart", check=6)
        assert pairs(forge) == {"alert": "recovered", "deaf": "did-not-reconnect", "web": "recovered"}
        assert (rows["store"]["outcome"], "deaf | error" in output) == ("not-judged", True)

        forge(*shlex.split(re.search("first run `praxis-forge (.*?)`", output)[1]))
        drill(forge, URL, *re.search("--skip .*", output)[0].split(), check=0)
        assert pairs(forge) == {"alert": "recovered", "deaf": "not-tested", "web": "recovered"}
        assert forge("logs", "deaf").stdout.count("reset by peer") == 1


@pytest.mark.long
def test_a_worker_that_reconnects_and_then_idles_went_quiet(tmp_path):
    with lab_of(tmp_path, web=(WEB, "fixed"), worker=(FINISHER + "time.sleep(9999)", "fixed")) as forge:
        drill(forge, URL, "--recovery=5s", check=6)
        assert pairs(forge) == {"web": "recovered", "worker": "went-quiet"}


@pytest.mark.parametrize(
    ("server", "is_serial"),
    [("HTTPServer", True), pytest.param("ThreadingHTTPServer", False, marks=pytest.mark.long)],
)
def test_only_a_page_that_cannot_keep_up_is_drilled_one_request_at_a_time(tmp_path, server, is_serial):
    call = "        time.sleep(0.25)\n        socket.create_connection(('store', 7000)).close()\n"
    page = WEB.replace("        ask()\n", call).replace("HTTPServer", server)
    with lab_of(tmp_path, web=(page, "fixed")) as forge:
        output, _ = drill(forge, URL, check=0, flags=("--hold=1s", "--rest=500ms"))
        assert ("one at a time" in output) == is_serial


@pytest.mark.parametrize(
    ("answer", "is_restarted"), [("y", True), pytest.param("", False, marks=pytest.mark.long)]
)
def test_at_a_terminal_the_drill_asks_before_a_restart(tmp_path, answer, is_restarted):
    with lab_of(tmp_path, web=(WEB, "keeps")) as forge:
        forge("up")
        terminal, attached = os.openpty()
        os.write(terminal, f"{answer}\n".encode())
        argv = [sys.executable, "-m", "forge", "fault", "drill", URL, "--recovery=5s", *QUICK]
        env = {name: value for name, value in forge.environ.items() if name != "CI"} | {"TERM": "xterm"}
        with subprocess.Popen(
            argv, cwd=forge.folder, env=env, stdin=attached, stdout=attached, stderr=attached
        ):
            os.close(attached)
            shown = b""
            with os.fdopen(terminal, "rb", buffering=0) as screen, suppress(OSError):  # EIO after the exit
                while chunk := screen.read(4096):
                    shown += chunk
        assert b"Restart web to find the culprit?" in shown
        assert (b"Restarting web cured it" in shown) == is_restarted


@pytest.mark.long
def test_the_advice_after_an_exit_also_restarts_a_caller_that_stays_away(tmp_path):
    with lab_of(
        tmp_path, worker=(WORKER, "exits"), deaf=(SUBSCRIBER, "keeps"), alert=(SUBSCRIBER, "fixed")
    ) as forge:
        forge("up")
        output, _ = drill(forge, "--command=true", "--recovery=8s", check=6)
        assert set(re.search("To fix it, run `.* restart (.*)`", output)[1].split()) == {"deaf", "worker"}


@pytest.mark.long
def test_a_caller_that_polls_every_two_seconds_must_call_again(tmp_path):
    poller = "import socket, time\ntry:\n    while not time.sleep(1.7):\n        socket.create_connection(('store', 7000)).close()\nfinally:\n    time.sleep(9999)\n"
    with lab_of(tmp_path, web=(WEB, "fixed"), poller=(poller, "")) as forge:
        drill(forge, URL, "--hold=3s", "--recovery=5s", check=6)
        assert pairs(forge) == {"poller": "went-quiet", "web": "recovered"}


@pytest.mark.long
@pytest.mark.parametrize(("status", "outcome"), [(429, "not-judged"), (401, "broken")])
def test_a_page_that_begins_to_reject_the_requests(tmp_path, status, outcome):
    rejecting = "        try:\n            ask()\n        except OSError:\n            Page.status = STATUS\n"
    page = WEB.replace("        ask()\n", rejecting.replace("STATUS", str(status)))
    page = page.replace("send_response(200)", "send_response(getattr(Page, 'status', 200))")
    with lab_of(tmp_path, web=(page, "fixed")) as forge:
        forge("up")
        output, rows = drill(forge, URL, "--recovery=5s", check=6)
        assert rows["store"]["outcome"] == outcome
        assert ("lower --rate" in output, "may have expired" in output) == (status == 429, status == 401)
        assert ("To fix it" in output) == (status == 401)


@pytest.mark.long
def test_a_bug_that_the_search_has_hidden_is_found_after_one_more_refusal(tmp_path):
    beat = WORKER.replace("        ask()\n", "        ask()\n        open('../beat', 'w')\n")
    page = WEB.replace(
        "        ask()\n", "        ask()\n        assert time.time() < os.path.getmtime('../beat') + 3\n"
    )
    with lab_of(tmp_path, web=(page, "keeps"), worker=(beat, "keeps")) as forge:
        done = forge("fault", "drill", URL, *QUICK, "--restart", "--recovery=8s", "--hold=3s", check=6)
        assert sorted(re.findall("(?m)^(.*) never recovered", done.stdout)) == ["web", "worker"]
        assert done.stderr.index("still failing after 5 s") < done.stderr.index("never recovered")
        assert done.stderr.index("never recovered") < done.stderr.index("one more outage")


def test_a_lab_that_the_drill_has_made_is_repaired_without_asking(tmp_path):
    with lab_of(tmp_path, web=(WEB, "keeps")) as forge:
        # A lab that writes to its folder is not disposable.
        forge.env["XDG_STATE_HOME"] = str(tmp_path / "xdg")
        _, rows = drill(forge, URL, "--recovery=10s", check=6)
        assert (list(rows), culprits(rows["store"])) == (["store"], ["web"])


@pytest.mark.parametrize(
    ("fields", "outcome"),
    [({}, "not-judged"), pytest.param({"job": False}, "broken", marks=pytest.mark.long)],
)
def test_a_worker_that_quits_with_0_never_passes(tmp_path, fields, outcome):
    worker = {"name": "worker", "command": "python3 worker.py", "env": {"MODE": "exits"}, **fields}
    spec = {"services": [{"name": "store", "command": "python3 store.py"}, worker]}
    files = {
        "store.py": STORE,
        "worker.py": WORKER.replace("            raise\n", "            sys.exit()\n"),
    }
    with embedded_lab(tmp_path / "lab", spec, on_own_port(files)) as forge:
        _, rows = drill(forge, "--command=true", check=6)
        assert rows["store"]["outcome"] == outcome

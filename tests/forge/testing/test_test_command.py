"""`praxis-forge test`, `run` and `exec` on the embedded runtime."""

import json
import os
import pty
import signal
import subprocess
import sys

import pytest

from tests.forge.kit.compose import HEAD, write_files
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import processes_left, read_until
from tests.kit.docker_engine import new_name
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = pytest.mark.slow

SPEC = """
spec:
  volumes: [{name: data, keep: true}]
  services:
    - {name: seed, job: true, command: [sh, -c, "echo ran >>seeds"]}
    - name: web
      command: python3 -m http.server 8000
      ports: ["127.0.0.1::8000"]
      volumes: ["data:/data"]
      healthCheck: {type: tcp, port: 8000, retries: 60}
    - {name: client, autoStart: false, command: "true", dependsOn: [web], env: {A: file}}
"""
FETCH = "import sys, urllib.request as r; print(r.build_opener(r.ProxyHandler({})).open(sys.argv[1]).status)"
COUNT_SIGNALS = """
import signal, sys
numbers = {signal.SIGINT, signal.SIGTERM}
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
print("waiting", flush=True)
signal.sigwait(numbers)
sys.exit(42 if signal.sigtimedwait(numbers, 0.5) else 41)
"""


@pytest.fixture
def lab(tmp_path):
    lab = ForkedForge(
        tmp_path / "lab", {"FORGE_RUNTIME": "embedded", "XDG_STATE_HOME": str(tmp_path / "xdg")}, 240
    )
    write_files(lab.folder, {"forge.yaml": HEAD % new_name() + SPEC, "fetch.py": FETCH})
    yield lab
    lab("down")


def start(lab, *arguments, **streams):
    argv = [sys.executable, "-m", "forge", *arguments]
    return subprocess.Popen(argv, cwd=lab.folder, env=lab.environ, text=True, **streams)


def test_the_command_has_stdout_the_addresses_and_no_other_cluster(lab):
    script = "python3 fetch.py http://$FORGE_WEB_ADDRESS; cat $KUBECONFIG; exit 7"
    status, kubeconfig = lab("test", "--", "sh", "-c", script, check=7).stdout.splitlines()
    assert status == "200"
    assert json.loads(kubeconfig)["clusters"] == []
    (bundle,) = (lab.folder / "lab-logs").iterdir()
    assert "GET /" in (bundle / "services/web.log").read_text()
    assert not (lab.folder / ".forge").exists()


def test_the_command_waits_for_a_procfiles_web_and_cannot_reach_terraforms_cluster(lab):
    files = {
        "forge.yaml": HEAD % new_name() + "\ninclude: [Procfile]\n",
        "Procfile": "web: until test -e go; do sleep 0.1; done; exec sh web.sh\n",
        "web.sh": "exec python3 -m http.server $PORT\n",
        ".env": f"PORT={free_port()}\n",
    }
    write_files(lab.folder, files)
    lab.env |= {"KUBE_CONFIG_PATH": "/mine", "KUBE_CONFIG_PATHS": "/mine", "KUBE_CTX": "prod"}
    script = 'test "$KUBE_CONFIG_PATH$KUBE_CONFIG_PATHS$KUBE_CTX" = "$KUBECONFIG" && '
    with lab.running("test", "sh", "-c", f"{script} python3 fetch.py http://$FORGE_WEB_ADDRESS") as test:
        read_until(test.stderr, "waiting for web to listen")
        (lab.folder / "go").touch()
        assert (test.communicate()[0], test.returncode) == ("200\n", 0)


def test_an_existing_lab_keeps_its_data_and_loses_the_commands_faults(lab):
    lab("test", "--keep", "true")
    (lab.folder / ".forge/volumes/data/row").touch()
    lab("test", "sh", "-c", "cd / && praxis-forge fault kill web")
    assert lab.data("status")["faults"] == []
    assert (lab.folder / "seeds").read_text() == "ran\n"
    assert not (lab.folder / "lab-logs").exists()
    lab("down")
    lab("test", "no-such-program", check=127)
    assert (lab.folder / ".forge/volumes/data/row").exists()
    assert not lab.data("status")["up"]


def test_a_lab_that_does_not_come_up_runs_no_command(lab):
    write_files(lab.folder, {"forge.yaml": HEAD % new_name() + SPEC.replace("echo ran >>seeds", "exit 1")})
    assert lab("test", "--logs=out", "echo", "ran", check=6).stdout == ""
    assert list(lab.folder.glob("out/*/status.json"))
    assert not (lab.folder / ".forge").exists()


@pytest.mark.long
def test_pytest_shares_the_lab_and_leaves_its_removal_to_the_command(lab):
    write_files(lab.folder, {"test_it.py": "def test_it(lab):\n    assert lab.address('web').port\n"})
    lab("test", "sh", "-c", f"{sys.executable} -m pytest -q && praxis-forge exec web true")
    assert (lab.folder / "seeds").read_text() == "ran\n"
    assert not (lab.folder / ".forge").exists()


@pytest.mark.parametrize("send", [os.killpg, pytest.param(os.kill, marks=pytest.mark.long)])
def test_a_runners_sigterm_reaches_the_command_once_and_the_lab_goes(lab, send):
    with start(
        lab, "test", "python3", "-c", COUNT_SIGNALS, stdout=subprocess.PIPE, start_new_session=True
    ) as test:
        read_until(test.stdout, "waiting")
        send(test.pid, signal.SIGTERM)
        assert test.wait() == 41
    assert not (lab.folder / ".forge").exists()


def test_after_a_second_signal_during_up_the_lab_still_goes(lab):
    # The job ignores SIGTERM until the test releases it, so the first signal alone cannot end the command.
    held = "trap '' TERM; touch began; until [ -e released ]; do sleep 0.1; done"
    slow_seed = SPEC.replace("echo ran >>seeds", held).replace(
        "job: true", "job: true, stopGracePeriod: 200s"
    )
    write_files(lab.folder, {"forge.yaml": HEAD % new_name() + slow_seed})
    with start(lab, "test", "true", stderr=subprocess.PIPE) as test:
        eventually((lab.folder / "began").exists)
        test.send_signal(signal.SIGINT)
        read_until(test.stderr, "interrupt again to kill")
        test.send_signal(signal.SIGTERM)
        code = test.wait()
        (lab.folder / "released").touch()
    assert code == 143
    eventually(lambda: not (lab.folder / ".forge").exists())


def test_ctrl_c_on_a_terminal_reaches_the_command_once_and_the_lab_goes(lab):
    ours, theirs = pty.openpty()
    argv = ["setsid", "--ctty", sys.executable, "-m", "forge", "test", "python3", "-c", COUNT_SIGNALS]
    with subprocess.Popen(
        argv, cwd=lab.folder, env=lab.environ, text=True, stdin=theirs, stdout=subprocess.PIPE
    ) as test:
        read_until(test.stdout, "waiting")
        os.write(ours, b"\x03")
        assert test.wait() == 41
    os.close(ours)
    os.close(theirs)
    assert not (lab.folder / ".forge").exists()


def test_run_is_a_process_on_the_labs_network_that_holds_no_lock(lab):
    assert lab("run", "client", "python3", "fetch.py", "http://web:8000").stdout == "200\n"
    assert not (lab.folder / "seeds").exists()
    report = ("sh", "-c", "echo $A $B $(pwd); exit 5")
    assert lab("run", "-e", "B=flag", "-w", "/usr", "client", *report, check=5).stdout == "file flag /usr\n"
    assert lab("exec", "-e", "B=flag", "-w", "/usr", "web", *report, check=5).stdout == "flag /usr\n"
    assert "FG0501" in lab("exec", "-u", "nobody", "web", "true", check=2).stderr
    with start(lab, "run", "client", "sh", "-c", "echo began; exec sleep 900", stdout=subprocess.PIPE) as run:
        read_until(run.stdout, "began")
        lab("down", "--lock-timeout=0")
        assert run.wait() > 0
    assert processes_left(lab.folder) == {}


@pytest.mark.long
def test_down_of_a_service_spares_the_rest_and_its_timeout_replaces_the_grace_period(lab):
    deaf = (
        """    - {name: deaf, command: [sh, -c, "trap '' TERM; exec sleep 9999"], stopGracePeriod: 10m}\n"""
    )
    (lab.folder / "forge.yaml").write_text((lab.folder / "forge.yaml").read_text() + deaf)

    def services():
        return [one["name"] for one in lab.data("service", "list")["services"]]

    lab("up")
    assert "service/deaf" in lab("down", "--dry-run", "deaf").stdout
    assert "FG0408" in lab("down", "deaf", "wbe", check=2).stderr
    assert services() == ["deaf", "seed", "web"]
    lab("fault", "pause", "deaf")
    lab("down", "-t", "0", "deaf", "client")
    assert services() == ["seed", "web"]
    lab("up")
    lab("status")
    lab("down", "--timeout=0")

"""A sweep restarts only on request, and discards only what it has created."""

import json
import re
import shlex

import httpx
import pytest

from forge.api import open_lab
from tests.forge.kit.sweeps import embedded_lab, service, sweep_rows

QUICK = ("--hold=500ms", "--rest=200ms", "--rate=10", "--request-timeout=20s", "--url=http://proxy/")
SERVER = """
import http.client, http.server, os, pathlib, sys
data, *servers = sys.argv[1:]

def is_served():
    for server in servers:
        banned = pathlib.Path(data, server)
        try:
            if not banned.exists():
                connection = http.client.HTTPConnection(server, 8000, timeout=1)
                connection.request("GET", "/")
                return connection.getresponse().status == 200
        except OSError:
            banned.touch()
    return not servers

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if is_served() else 502)
        self.end_headers()

http.server.HTTPServer.server_bind = http.server.socketserver.TCPServer.server_bind
http.server.ThreadingHTTPServer((os.environ["POD_IP"], 8000), Handler).serve_forever()
"""
"""A proxy that never again uses a server that has failed, even after its own restart."""


def proxy_lab(folder, mount="data:/data"):
    def server(name, *servers, **fields):
        addresses = [f"{{{{ services.{one}.address }}}}" for one in servers]
        return service(name, name, 8000, "python3", "/app/server.py", "/data", *addresses, **fields)

    services = [server("a"), server("b"), server("proxy", "a", "b", volumes=[mount])]
    images = [{"name": one["name"], "process": []} for one in services]
    spec = {"images": images, "volumes": [{"name": "data"}], "services": services}
    return embedded_lab(folder, spec, {"app/server.py": SERVER, "mine/rows": "200"})


@pytest.mark.long
def test_a_failover_reaches_no_later_round_unless_older_data_carries_it(tmp_path):
    with proxy_lab(tmp_path) as forge:
        rows, _ = sweep_rows(forge, *QUICK, "kill:[ab]")
        assert [(row["failed"], row["notes"]) for row in rows.values()] == [(0, []), (0, [])]
        page = (tmp_path / "report/timeline.html").read_text()
        assert page.index("kill:a") < page.index("<svg")

        rows_file = tmp_path / ".forge/volumes/data/rows"
        assert list(rows_file.parent.iterdir()) == []  # the sweep leaves no failover behind
        rows_file.write_text("200")
        rows, done = sweep_rows(forge, *QUICK, "kill:[ab]", "--recovery=1s", "--restart")
        assert rows_file.read_text() == "200"
        assert [row["olderData"] for row in rows.values()] == [[], ["volume data"]]
        assert rows["kill:b"]["failed"]
        assert rows["kill:b"]["outcome"] == "not-judged"
        assert "restarts the running services" in done.stdout
        assert "==> proxy <==" in (tmp_path / "report/logs/rounds/kill_b.log").read_text()


@pytest.mark.long
def test_a_sweep_reads_the_files_on_disk_and_names_the_users_folders(tmp_path):
    with proxy_lab(tmp_path, "./mine:/data") as forge:
        (tmp_path / "app/server.py").write_text(SERVER.replace("in servers:", "in servers[:1]:"))
        forge("up")
        (tmp_path / "app/server.py").write_text(SERVER)
        forge("service", "restart", "b")  # the sweep restarts only its kill targets
        rows, done = sweep_rows(forge, *QUICK, "kill:a", "kill:proxy", "--expect=proxy")
        assert rows["kill:a"]["outcome"] == "unaffected"
        assert rows["kill:proxy"]["olderData"] == ["the whole lab, which is not restarted"]
        assert f"proxy can write {tmp_path / 'mine'}" in done.stderr.partition("1 of 2")[0]
        assert (tmp_path / "mine/rows").read_text() == "200"


@pytest.mark.long
@pytest.mark.slow
def test_a_partition_that_only_spares_the_requests_is_no_evidence(tmp_path):
    def assert_survives(entrance, target):
        url = f"http://{lab.address(entrance)}/"
        traffic = lab.traffic(lambda: httpx.get(url, timeout=20, trust_env=False, verify=False), timeout=20)
        with traffic, lab.fault.partition(target):
            traffic.wait(2)
        traffic.assert_no_failures()

    with proxy_lab(tmp_path) as forge:
        rows, done = sweep_rows(forge, *QUICK[:-1], "--url=http://a/", "partition:a")
        assert (rows["partition:a"]["outcome"], done.returncode) == ("skipped", 6)
        assert "fault partition a --peer host" in " ".join(rows["partition:a"]["notes"])
        with open_lab(tmp_path, runtime="embedded") as lab:
            with pytest.raises(AssertionError, match=r"undecided: .*reach service/a directly"):
                assert_survives("a", "a")
            assert_survives("a", "b")  # the request does not need it
            with pytest.raises(AssertionError, match=r"x status 502$"):  # the fault cut its own calls
                assert_survives("proxy", "proxy")


@pytest.mark.slow
def test_a_lab_that_you_started_keeps_its_memory_until_you_run_the_printed_command(tmp_path):
    store = {"name": "store", "command": ["sh", "-c", "echo started >>starts; exec sleep 600"], "job": False}
    with embedded_lab(tmp_path, {"services": [store]}, {}) as forge:
        forge("up")
        rows, done = sweep_rows(forge, *QUICK[:-1], "--command=true", "--skip=partition:*")
        assert (done.returncode, rows["kill:store"]["outcome"]) == (0, "skipped")
        assert re.search('name="kill:store"[^>]*>\\s*<skipped', (tmp_path / "report/junit.xml").read_text())
        assert "Not tried, because they can lose your data: kill:store." in done.stdout
        assert (tmp_path / "starts").read_text().split() == ["started"]

        forge(*shlex.split(re.search("To include them: praxis-forge (.*)", done.stdout)[1]))
        assert (tmp_path / "starts").read_text().split() == ["started"] * 2


@pytest.mark.long
def test_a_sweep_that_leaves_out_its_kills_judges_no_old_mounted_code(tmp_path):
    with proxy_lab(tmp_path) as forge:
        forge("up")
        (tmp_path / "app/server.py").write_text(SERVER + "# edited\n")
        refusal = " ".join(forge("fault", "sweep", *QUICK, check=6).stderr.split())
        assert ("FG0945" in refusal, "service restart a b proxy" in refusal) == (True, True)


def add_services(folder, *services):
    config = json.loads((folder / "forge.yaml").read_text())
    config["spec"]["services"] += services
    (folder / "forge.yaml").write_text(json.dumps(config))


@pytest.mark.slow
def test_a_restart_with_data_is_graceful_and_repeats_no_job(tmp_path):
    hand_back = "trap 'echo returned >>log; exit' TERM; echo taken >>log; while :; do sleep 0.1; done"
    with proxy_lab(tmp_path) as forge:
        setup = {"name": "setup", "command": ["sh", "-c", "echo ran >>runs"], "dependsOn": ["proxy"]}
        setup["restartOnChange"] = []
        add_services(tmp_path, setup, {"name": "worker", "command": ["sh", "-c", hand_back], "job": False})
        forge("up")
        (tmp_path / "edit.py").touch()  # so the worker also restarts before the first round
        _, done = sweep_rows(forge, *QUICK, "pause:b", "--restart")
        assert done.returncode == 0
        assert (tmp_path / "runs").read_text().split() == ["ran"]
        assert (tmp_path / "log").read_text().split() == ["taken", "returned"] * 2 + ["taken"]


@pytest.mark.long
def test_no_fault_comes_before_the_end_of_a_job(tmp_path):
    """The slow job makes the request depend on the replica. What may be another is only named."""
    services = [
        {"name": "replica", "command": "sh -c 'echo $$ >pid; exec python3 -m http.server 18431'"},
        {"name": "setup", "command": "sh -c '[ -e strict ] || sleep 5; touch strict'", "job": True},
        {"name": "worker", "command": "sleep 600"},
    ]
    request = "--command=[ ! -e strict ] || kill -0 $(cat pid)"
    with embedded_lab(tmp_path, {"services": services}, {}) as forge:
        rows, done = sweep_rows(forge, *QUICK[:-1], request, "--recovery=8s", "--expect=*", "kill:replica")
    assert rows["kill:replica"]["outcome"] == "down"
    assert "with no port seen: worker." in done.stdout


@pytest.mark.slow
def test_a_set_up_service_that_ends_during_the_baseline_is_told_how_to_be_a_job(tmp_path):
    setup = {
        "name": "setup",
        "command": "sh -c 'until [ -e asked ]; do sleep 0.1; done'",
        "healthCheck": {"type": "exec", "command": ["true"]},
    }
    with embedded_lab(tmp_path, {"services": [setup]}, {}) as forge:
        done = forge("fault", "sweep", "--command=touch asked", "--rest=4s", "--recovery=1s", check=6)
    assert "service/setup is not running: it exited with 0; if it is meant to end" in done.stderr


@pytest.mark.long
def test_rows_depend_on_the_requests_and_the_job_is_named(tmp_path):
    services = [
        {"name": "store", "command": "sleep 600", "job": False},
        {"name": "web", "command": "sleep 600", "job": False},
        {"name": "seed", "command": "true", "job": True, "dependsOn": ["store", "web"]},
    ]
    with embedded_lab(tmp_path, {"services": services}, {}) as forge:
        forge("up")
        rows, done = sweep_rows(forge, *QUICK[:-1], "--command=true", "--recovery=1s", "kill:*")
    assert [row["outcome"] for row in rows.values()] == ["unaffected", "unaffected"]
    assert "`praxis-forge --runtime embedded service start seed`" in done.stdout


@pytest.mark.slow
def test_a_row_has_the_harm_that_a_restored_service_does_before_it_is_healthy(tmp_path):
    """The status waits for the health check, which breaks the lab and passes once requests have failed."""
    check = """[ "$(wc -l <starts)" -lt 2 ] && exit; [ -e checked ] || exec touch checked
    touch broken; until [ -e seen ]; do sleep 0.1; done"""
    member = {
        "name": "member",
        "command": ["sh", "-c", "echo >>starts; exec sleep 600"],
        "healthCheck": {"type": "exec", "command": ["sh", "-c", check], "timeout": "60s"},
    }
    request = "--command=[ ! -e broken ] || { touch seen; exit 1; }"
    with embedded_lab(tmp_path, {"services": [member]}, {"starts": ""}) as forge:
        rows, done = sweep_rows(forge, *QUICK[:-1], request, "--recovery=100ms", "kill:member")
    assert (rows["kill:member"]["outcome"], done.returncode) == ("broken", 6)
    assert "does not work now" in done.stdout


@pytest.mark.long
def test_a_proxy_that_remembers_a_late_server_gets_a_start_without_requests(tmp_path):
    with proxy_lab(tmp_path) as forge:
        config = json.loads((tmp_path / "forge.yaml").read_text())
        for late in config["spec"]["services"][:2]:
            del late["healthCheck"]
            late["args"] = ["sh", "-c", "sleep 2; exec python3 /app/server.py /data"]
        (tmp_path / "forge.yaml").write_text(json.dumps(config))
        forge.env["FORGE_MIN_UPTIME"] = "6"
        rows, _ = sweep_rows(forge, "--url=http://proxy/", "--hold=2s", "--recovery=1s", "kill:[ab]")
    assert [row["outcome"] for row in rows.values()] == ["unaffected"] * 2

"""Each round starts from newly started services, and discards only what the sweep itself has created."""

import json
import time

import httpx
import pytest

from forge.api import open_lab
from forge.plan.renewal import OlderData, plan_renewal
from forge.plan.values import Key, Observed, Phase
from forge.spec.services import Service
from forge.sweep.fresh import may_have_changed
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


@pytest.mark.slow
def test_a_failover_reaches_no_later_round_unless_older_data_carries_it(tmp_path):
    with proxy_lab(tmp_path) as forge:
        rows, _ = sweep_rows(forge, *QUICK, "kill:[ab]")
        assert [(row["failed"], row["notes"]) for row in rows.values()] == [(0, []), (0, [])]
        page = (tmp_path / "report/timeline.html").read_text()
        assert page.index("kill:a") < page.index("<svg")

        rows_file = tmp_path / ".forge/volumes/data/rows"
        assert list(rows_file.parent.iterdir()) == []  # the sweep leaves no failover behind
        rows_file.write_text("200")
        rows, done = sweep_rows(forge, *QUICK, "kill:[ab]", "--recovery=1s")
        assert rows_file.read_text() == "200"
        assert [row["olderData"] for row in rows.values()] == [[], ["volume data"]]
        assert rows["kill:b"]["failed"]
        assert "(older data)" in done.stdout
        assert "==> proxy <==" in (tmp_path / "report/logs/rounds/kill_b.log").read_text()


@pytest.mark.long
def test_a_sweep_reads_the_files_on_disk_and_names_the_users_folders(tmp_path):
    with proxy_lab(tmp_path, "./mine:/data") as forge:
        (tmp_path / "app/server.py").write_text(SERVER.replace("in servers:", "in servers[:1]:"))
        forge("up")
        (tmp_path / "app/server.py").write_text(SERVER)
        rows, done = sweep_rows(forge, *QUICK, "kill:a", "kill:proxy", "--expect=proxy")
        assert rows["kill:a"]["outcome"] == "unaffected"
        assert rows["kill:proxy"]["olderData"] == ["the mounted path mine"]
        assert f"proxy can write {tmp_path / 'mine'}" in done.stderr.partition("1 of 2")[0]
        assert (tmp_path / "mine/rows").read_text() == "200"


@pytest.mark.slow
def test_a_partition_that_only_spares_the_requests_is_no_evidence(tmp_path):
    def assert_survives(entrance, target):
        url = f"http://{lab.address(entrance)}/"
        traffic = lab.traffic(lambda: httpx.get(url, timeout=20, trust_env=False), timeout=20)
        with traffic, lab.fault.partition(target):
            traffic.wait(2)
        traffic.assert_no_failures()

    with proxy_lab(tmp_path) as forge:
        rows, done = sweep_rows(forge, *QUICK[:-1], "--url=http://a/", "partition:a")
        assert (rows["partition:a"]["outcome"], done.returncode) == ("skipped", 6)
        with open_lab(tmp_path, runtime="embedded") as lab:
            with pytest.raises(AssertionError, match=r"undecided: .*reach service/a directly"):
                assert_survives("a", "a")
            assert_survives("a", "b")  # the request does not need it
            assert_survives("proxy", "proxy")  # it answers 502, but only because the fault cut its traffic


def live(name, phase=Phase.RUNNING):
    key = Key.parse(name)
    return Observed(key, None, None, phase, id=f"id-{key.name}")


DATA = Key("volume", "data")
NEW = OlderData(missing=frozenset({DATA}))
IMAGES_VOLUME = Key("volume", "db/var/lib")


@pytest.mark.parametrize(
    ("older", "stopped", "removed", "killed", "volumes"),
    [
        pytest.param(NEW, [], ["db", "seed"], ["db", "seed"], ["data", "db/var/lib"], id="all is the sweep's own"),
        pytest.param(OlderData(), [], ["db", "seed"], ["seed"], ["db/var/lib"], id="a volume named only later"),
        pytest.param(OlderData(frozenset({DATA, IMAGES_VOLUME}), finished=frozenset({"id-seed"})), [], ["db"], [], [], id="older volumes, and the job that filled them"),
        pytest.param(OlderData(with_files=frozenset({"id-db"}), missing=NEW.missing), ["db"], ["seed"], ["seed"], [], id="files in the container"),
        pytest.param(OlderData(in_memory=frozenset({"id-db"}), missing=NEW.missing), [], ["seed"], ["seed"], [], id="data in a tmpfs"),
    ],
)  # fmt: skip
def test_what_a_renewal_may_discard(older, stopped, removed, killed, volumes):
    services = [
        Service.model_validate({"name": "db", "image": "x", "volumes": ["data:/data"]}),
        Service.model_validate({"name": "seed", "image": "x"}),
    ]
    found = [live("service/db"), live("service/seed", Phase.COMPLETED)]
    found += [live(str(key), Phase.PRESENT) for key in (DATA, IMAGES_VOLUME, Key("volume", "unused"))]
    renewal = plan_renewal(services, {one.key: one for one in found}, older)
    assert [one.key.name for one in renewal.stopped] == stopped
    assert [one.key.name for one in renewal.removed] == removed
    assert sorted(key.name for key in renewal.killed) == killed
    assert [one.key.name for one in renewal.volumes] == volumes
    assert bool(renewal.remaining) == (older is not NEW)


def test_a_folder_has_changed_if_anything_below_it_has_or_if_that_is_unknown(tmp_path):
    (tmp_path / "below").mkdir()
    (tmp_path / "below/file").touch()
    assert may_have_changed(tmp_path, (tmp_path / "below/file").stat().st_ctime)
    assert not may_have_changed(tmp_path, time.time() + 60)
    assert may_have_changed(tmp_path / "on-another-machine", time.time() + 60)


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


@pytest.mark.long
def test_a_service_with_older_data_in_a_tmpfs_is_not_restarted(tmp_path):
    with proxy_lab(tmp_path) as forge:
        config = json.loads((tmp_path / "forge.yaml").read_text())
        config["spec"]["services"][0]["tmpfs"] = ["/rows"]
        (tmp_path / "forge.yaml").write_text(json.dumps(config))
        forge("up")
        with open_lab(tmp_path, runtime="embedded") as lab:
            lab.mark_services()
            rows, _ = sweep_rows(forge, *QUICK, "pause:b", "kill:b")
            assert {change.service for change in lab.changed_services()} == {"b", "proxy"}
    assert "service a, which is not restarted" in rows["kill:b"]["notes"][-1]

"""The same files run under Compose and under Forge, on one engine and with one name. Compose is the reference."""

import json
import shutil
from pathlib import Path

import httpx
import pytest

from tests.forge.kit.compose import BOX, PASSWORD, DockerLab, write_files
from tests.kit.ports import free_port

pytestmark = pytest.mark.docker

SHOP = {"my_db": "my-db", "migrate": "migrate", "web": "web", "worker": "worker-1"}
OWN_SETTINGS = {
    "Config": {
        "AttachStdin",
        "Cmd",
        "Entrypoint",
        "StdinOnce",
        "Healthcheck",
        "Hostname",
        "Image",
        "Volumes",
    },
    "HostConfig": {"Binds", "LogConfig", "Mounts", "NetworkMode", "PortBindings", "Tmpfs"},
}
"""They hold the tools' own names, or one setting in two spellings. `observe` compares their effects."""
VIEW = r"""
# Under Compose too, the soft limit of open files in an exec is sometimes raised to the hard limit.
ulimit -a | grep -v 'open files'; ulimit -Hn
id; pwd; cat /proc/sys/net/core/somaxconn
env | grep -v -e ^HOSTNAME= -e ^POD_IP= | sort
grep -e ^Cap -e ^NoNewPrivs /proc/self/status
awk '{print $2, $3, $3 == "tmpfs" ? $4 : substr($4, 1, 2)}' /proc/mounts | sort
grep -v '^#' /etc/resolv.conf; grep -e far.test -e primary /etc/hosts
for file in /run/secrets/* /inline /app/modules/* /data/log; do stat -c '%n %a %u %g' $file && cat $file; done
ask() { for try in 1 2 3 4 5; do nslookup -type=a $1. | grep '^Address: ' && return; done; }  # a busy engine answers late
for name in my_db primary store $0.database; do ask $name; done
ask worker | wc -l
"""


def observe(lab, container):
    """Return everything that the engine and a program inside say of a container."""
    (raw,) = json.loads(lab.docker("inspect", container))
    seen = {"argv": [raw["Path"], *raw["Args"]]}
    for section, own in OWN_SETTINGS.items():
        seen |= {key: value for key, value in raw[section].items() if value and key not in own}
    seen["Env"] = sorted(line for line in seen["Env"] if "=" in line and not line.startswith("POD_IP="))
    seen["Labels"] = {
        k: v for k, v in seen["Labels"].items() if not k.startswith(("com.docker.", "dev.praxis."))
    }
    seen["Ulimits"] = sorted(map(str, seen.get("Ulimits", ())))
    for key in ("CapAdd", "CapDrop"):
        seen[key] = [name.removeprefix("CAP_") for name in seen.get(key, ())]
    seen["Mounts"] = {
        mount["Destination"]: (mount["RW"], mount["Source"] if mount["Type"] == "bind" else "volume")
        for mount in raw["Mounts"]
        if mount["Type"] != "tmpfs"
    }
    seen["Ports"] = {
        port: bound and bound[0]["HostIp"] for port, bound in raw["NetworkSettings"]["Ports"].items()
    }
    seen["State"] = raw["State"]["Status"], raw["State"]["ExitCode"]
    if raw["State"]["Running"]:
        seen["view"] = lab.docker("exec", container, "sh", "-c", VIEW, lab.folder.name).splitlines()
    return seen


@pytest.mark.long
def test_containers_and_programs_see_what_they_see_under_compose(lab):
    shutil.copytree(Path(__file__).with_name("shop"), lab.folder, dirs_exist_ok=True)
    name = lab.folder.name
    lab.docker("compose", "up", "--detach")
    expected = {
        service: observe(lab, lab.docker("compose", "ps", "-aq", service).split()[0]) for service in SHOP
    }
    assert expected["web"]["view"][-5:] == ["Address: 10.247.0.2"] * 4 + ["2"]
    lab.docker("compose", "down")  # its volume stays, and the lab must not write a second line into it
    shutil.rmtree(lab.folder / "made")

    started = lab("up")

    for service, in_lab in SHOP.items():
        seen = observe(lab, f"{name}-{in_lab}")
        assert seen.get("view") == expected[service].get("view"), service
        assert seen == expected[service], service
    assert "10.247.0.2" in lab.shell("web", " || ".join(["nslookup -type=a linked."] * 5))
    assert httpx.get(f"http://{lab('service', 'port', 'web').stdout.strip()}/hostname").text == "web\n"
    assert lab.is_settled()
    lab.env = {**lab.env, "DB_PASSWORD": f"{PASSWORD}-new"}
    planned = lab("plan").stdout
    assert "service/my-db" in planned
    assert "deletes what it wrote" not in planned  # copied files and mount points are no data
    stored = [
        file.read_text(errors="replace") for file in (lab.folder / ".forge").rglob("*") if file.is_file()
    ]
    unescaped_part = PASSWORD.partition("$")[0]  # Compose prints a `$` as `$$`
    assert unescaped_part not in "".join([started.stdout, started.stderr, planned, *stored])


PAIR = f"""
services:
  db:
    image: {BOX}
    restart: on-failure:2
    environment: [PASSWORD=$DB_PASSWORD]
    volumes: [data:/data]
    ports: ["127.0.0.1:${{PORT:-0}}:80"]
  app:
    image: {BOX}
volumes:
  data:
"""


def test_the_users_own_project_is_left_alone_and_the_lab_outlives_its_file(lab):
    write_files(lab.folder, {"compose.yaml": PAIR, ".env": f"PORT={free_port()}"})
    lab.docker("compose", "up", "--detach", "db")
    lab.shell("db-1", "echo theirs >/data/owner")
    assert f"Compose project {lab.folder.name}" in lab("plan").stderr

    lab("up", "--set", "PORT=0")
    assert lab.shell("db", "ls /data; echo ours >/data/owner") == ""
    lab("fault", "kill", "service/db")
    (lab.folder / "compose.yaml").unlink()
    lab("fault", "restore", "--all")
    assert lab.shell("db", "echo $PASSWORD") == PASSWORD
    lab("down")

    assert lab.shell("db-1", "cat /data/owner") == "theirs"
    kept = f"{lab.folder.name}_data.forge:/data"
    assert lab.docker("run", "--rm", "--network=none", "-v", kept, BOX, "cat", "/data/owner") == "ours"


@pytest.mark.long
def test_faults_end_without_the_variables_and_data_outlives_down(lab):
    write_files(lab.folder, {"compose.yaml": PAIR})
    without = DockerLab(lab.folder, {name: value for name, value in lab.env.items() if name != "DB_PASSWORD"})
    ask = "timeout 3 wget -qO- db/word || echo nothing"
    lab("up")
    lab.shell("db", "echo hello >/data/word; httpd -h /data")
    for fault in (
        ("pause", "service/db"),
        ("partition", "service/db", "service/app"),
        ("kill", "service/db"),
    ):
        assert lab.shell("app", ask) == "hello"
        lab("fault", *fault)
        assert lab.shell("app", ask) == "nothing"
        without("fault", "restore", "--all")
        assert lab.shell("db", "echo $PASSWORD") == PASSWORD
    assert lab.is_settled()
    without("down")
    lab("up")
    assert lab.shell("db", "cat /data/word") == "hello"


@pytest.mark.long
def test_a_service_may_crash_until_it_starts_and_take_its_time_to_stop(lab):
    script = "echo >>/out/tries; [ $$(wc -l </out/tries) -gt 5 ] || exit 1; touch /out/up; "
    script += "trap 'sleep 12; touch /out/clean; exit' TERM; sleep 900 & wait"
    service = {"image": BOX, "command": ["sh", "-c", script], "volumes": ["./out:/out"], "restart": "always"}
    service |= {"stop_grace_period": "1m", "healthcheck": {"test": "test -e /out/up"}}
    write_files(lab.folder, {"compose.yaml": json.dumps({"services": {"app": service}})})
    lab("up")
    lab("down")
    assert (lab.folder / "out/clean").exists()


ON_FOLDERS = f"""
services:
  db:
    image: {BOX}
    command: [sh, -c, "hostname >>/data/writers; exec serve"]
    volumes: ["./data:/data", "./conf:/conf:ro"]
  web:
    image: {BOX}
    volumes: ["./src:/src"]
"""


def test_no_service_starts_on_a_folder_that_the_running_project_writes(lab):
    write_files(lab.folder, {"compose.yaml": ON_FOLDERS, "data/writers": "", "conf/a": "", "src/a": ""})
    (lab.folder / "link").symlink_to("data")
    head = (lab.folder / "forge.yaml").read_text()
    other_name = f"{lab.folder.name}-dev"
    lab.docker("compose", "-p", other_name, "up", "--detach")
    try:
        refused = lab("up", check=2).stderr
        assert "FG0843" in refused
        assert "is using data, src" in refused
        assert f"docker compose -p {other_name} stop" in refused
        assert lab.docker("ps", "-aq", f"--filter=name={lab.folder.name}-db") == ""

        spec = {"sharedFolders": [".", "./src/"]}
        spec["services"] = [{"name": "extra", "image": BOX, "volumes": ["./link/below:/x", "./conf:/conf"]}]
        write_files(lab.folder, {"forge.yaml": f"{head}spec: {json.dumps(spec)}"})
        assert "is using data, link/below:" in lab("plan").stderr

        write_files(lab.folder, {"forge.yaml": head + "spec: {sharedFolders: [./src]}"})
        lab.docker("compose", "-p", other_name, "stop", "db")
        lab("up")
        lab("fault", "kill", "db")
        lab.docker("compose", "-p", other_name, "start", "db")
        assert "FG0843" in lab("fault", "restore", "--all", check=2).stderr
    finally:
        lab.docker("compose", "-p", other_name, "down", "--timeout=0")

"""Seeded sequences of everyday commands, under Forge and under Compose: the same codes, servers and data."""

import json
import random
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from tests.forge.kit.compose import BOX, HEAD, DockerLab, write_files
from tests.forge.kit.praxis_forge import read_until
from tests.forge.kit.small_registry import registry
from tests.kit.images import library_files, tar
from tests.kit.repeats import some_of

pytestmark = pytest.mark.docker

FILES = {
    "compose.yaml": f"""
services:
  db: {{image: "{BOX}", command: serve, volumes: ["data:/data", /scratch]}}
  my_web: {{build: app, command: serve, depends_on: [db], volumes: ["data:/data"], environment: {{WHO: "${{WHO-me}}"}}}}
  tests:
    image: "{BOX}"
    profiles: [test]
    command: [sh, -c, "echo run >>/cache/runs; cat /cache/runs; exit 3"]
    depends_on: [db]
    volumes: ["cache:/cache"]
volumes: {{data: {{}}, cache: {{}}}}
""",
    "ci.yaml": "services: {my_web: {environment: {WHO: ci}}}\n",
    "ci.env": "WHO=file\n",
    "app/Dockerfile": f"FROM {BOX}\nCOPY version /\n",
    "app/version": "1\n",
}
READ = "run --rm --no-deps db cat /data/rows"
WRITE = "run --rm my_web sh -c 'echo $WHO >>/data/rows; cat /data/rows'"
COMMANDS = [
    *("up -d", "up -d db", "up -d my_web", "up -d --no-deps my_web", "down", "down -v", "ps"),
    *("down db", "down -t 0 my_web", "down --timeout 0"),
    *("stop db", "stop my_web", "restart db", "build", "build --no-cache my_web"),
    *(READ, WRITE, f"-f compose.yaml -f ci.yaml {WRITE}", f"--env-file ci.env {WRITE}"),
    "run --rm -T tests",
    "run --rm --entrypoint 'echo a' db",
    "run --rm -e DB_PASSWORD -e A=b -u 7:8 -w /bin db sh -c 'echo $DB_PASSWORD $A $PWD; id -u; ls /scratch'",
    "exec -T -e DB_PASSWORD -u 7 -w /bin db sh -c 'echo $DB_PASSWORD $PWD; id -u'",
    "exec -T db touch /scratch/mine",
]


def services(lab, label, name):
    listed = lab.docker(
        "ps", f"--filter=label={label}={lab.folder.name}", f'--format={{{{.Label "{name}"}}}}'
    )
    return sorted(one.removeprefix("service/").replace("-", "_") for one in listed.split())


def under_forge(lab, line):
    done = lab(*shlex.split(line.replace("-f ", "--compose-file ")), check=None)
    return done, services(lab, "dev.praxis.forge/environment", "dev.praxis.forge/resource")


def under_compose(lab, line):
    argv = ["docker", "compose", *shlex.split(line)]
    done = subprocess.run(
        argv, cwd=lab.folder, env=lab.environ, input="", capture_output=True, text=True, check=False
    )
    return done, services(lab, "com.docker.compose.project", "com.docker.compose.service")


def play(lab, lines):
    write_files(lab.folder, FILES)
    under_compose(lab, "build")  # or its first `run` would print the build on stdout
    for count, line in enumerate(lines, 1):
        with ThreadPoolExecutor() as pool:
            compose = pool.submit(under_compose, lab, line)
            ours, running = under_forge(lab, line)
        theirs, expected = compose.result()
        story = f"{lines[:count]}\nForge: {ours.stderr}\nCompose: {theirs.stderr}"
        assert running == expected, story
        if "is not running" in theirs.stderr:
            assert ours.returncode == 2, story
            continue
        assert ours.returncode == theirs.returncode, story
        if {"run", "exec"} & set(line.split()):
            assert ours.stdout == theirs.stdout, story


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in some_of(range(1, 31)))]
)
def test_a_sequence_of_commands_ends_as_under_compose(lab, seed):
    lines = random.Random(seed).sample(COMMANDS, len(COMMANDS) if seed else 6)
    play(lab, [WRITE, *lines, "down", READ, "down", "down -v", READ, "run --rm tests"])


@pytest.mark.long
def test_down_of_one_service_ends_as_under_compose(lab):
    scratch = "exec -T db ls /scratch"
    lines = ["up -d", WRITE, "exec -T db touch /scratch/mine", "down my_web", scratch, "down db", "down db"]
    play(lab, [*lines, "up -d", scratch, READ, "down --timeout 0 db", "down -v"])


@pytest.mark.long
def test_down_tells_replicas_from_numbered_services(lab):
    box = {"image": BOX, "command": "serve"}
    declared = {"web": box | {"scale": 2}, "web-9": box, "db": box, "db-2": box, "etcd-1": box}
    write_files(lab.folder, {"compose.yaml": json.dumps({"services": declared})})
    lab("up")
    lab("down", "etcd", check=2)
    lab("down", "web", "db")
    assert under_forge(lab, "down db")[1] == ["db_2", "etcd_1", "web_9"]


@pytest.mark.long
def test_a_command_for_another_project_or_other_files_deletes_nothing(lab):
    write_files(lab.folder, FILES | {"test.yaml": f"services: {{testdb: {{image: '{BOX}'}}}}"})
    in_ci = replace(lab, env={**lab.env, "COMPOSE_PROJECT_NAME": "ci"})
    lab(*shlex.split(WRITE))
    for line in ("up db", "test -- true", "down", "down -v", "down db", READ):
        assert "add `--name ci`" in in_ci(*shlex.split(line), check=2).stderr
    assert not (lab.folder / "lab-logs").exists()
    assert "volume/db/scratch" in lab("down", "--compose-file=test.yaml", check=2).stderr
    with_file = replace(lab, env={**lab.env, "COMPOSE_FILE": "test.yaml"})
    assert "COMPOSE_FILE" in with_file("down", "-v", check=2).stderr
    lab("down", "--compose-file=compose.yaml")
    assert "FG0961" in in_ci("up", "db", check=2).stderr
    assert f"data of Compose's volume '{lab.folder.name}_data'" in in_ci("down", "-v").stderr
    assert lab(*shlex.split(READ)).stdout == "me\n"
    lab("down", "-v")
    in_ci("up", "db")
    in_ci("down", "-v")
    assert volumes(lab) == []


def volumes(lab):
    return sorted(
        name.partition("_")[2]
        for name in lab.docker("volume", "ls", "-q", f"--filter=name={lab.folder.name}_").split()
    )


def test_down_v_spares_and_names_what_is_not_the_labs_to_delete(lab, tmp_path):
    files = {
        "compose.yaml": f"""
services:
  db: {{image: "{BOX}", command: serve, volumes: ["data:/a", "theirs:/b", "dear:/c", "./folder:/d", "fast:/e"]}}
volumes:
  data: {{}}
  dear: {{}}
  theirs: {{external: true}}
  fast: {{driver_opts: {{type: tmpfs, device: tmpfs, o: size=1m}}}}
""",
        "forge.yaml": HEAD % lab.folder.name
        + "include: [compose.yaml]\nspec: {volumes: [{name: dear, keep: true}]}",
    }
    namesake = DockerLab(tmp_path / "other" / lab.folder.name, lab.env, 240)
    write_files(lab.folder, files)
    write_files(namesake.folder, files)
    assert "tmpfs" in lab("run", "db", "sh", "-c", "touch /d/mine; grep ' /e ' /proc/mounts").stdout
    lab("down")
    assert lab.docker("ps", "-aq", f"--filter=name={lab.folder.name}") == ""

    namesake("down", "-v")
    assert "FG0879" in namesake("run", "--rm", "db", "true", check=2).stderr
    assert "Nothing was deleted" in namesake("down", "-v").stdout
    assert "volume/data" in lab("down", "-v", "--dry-run").stdout
    assert volumes(lab) == ["data.forge", "dear.forge", "theirs.forge"]

    said = lab("down", "-v").stderr
    assert volumes(lab) == ["dear.forge", "theirs.forge"]
    assert "it is `external`" in said
    assert "it has `keep: true`" in said
    assert (lab.folder / "folder/mine").exists()
    assert not (lab.folder / ".forge").exists()


@pytest.mark.long
def test_only_up_records_the_files_and_another_project_has_its_own_volumes(lab):
    write_files(lab.folder, FILES | {"other.yaml": "name: other\n" + FILES["compose.yaml"]})
    lab(*shlex.split(WRITE))
    lab("up", "--env-file=ci.env")
    assert "--env-file=ci.env" in lab("status").stderr
    read_other = ("--compose-file=other.yaml", "run", "--rm", "--no-deps", "db", "ls", "/data")
    for refused in (("up",), ("down", "-v"), ("exec", "db", "true"), read_other[1:]):
        assert "add `--name other`" in lab("--compose-file=other.yaml", *refused, check=2).stderr
    assert lab.is_settled()
    lab("down")
    assert lab(*read_other).stdout == ""
    assert lab(*read_other).stdout == ""
    lab("--compose-file=other.yaml", "down", "-v")
    assert lab(*shlex.split(WRITE)).stdout == "me\nme\n"
    assert not any("other" in name for name in volumes(lab))


@pytest.mark.long
def test_a_service_of_an_inactive_profile_stays_and_alternatives_share_a_port(lab):
    server = f'image: "{BOX}", command: serve'
    write_files(
        lab.folder,
        {
            "compose.yaml": f"""
services:
  a: {{{server}, ports: ["127.0.0.1:18099:80"]}}
  b: {{{server}, ports: ["127.0.0.1:18099:80"], profiles: [b]}}
  tool: {{{server}, profiles: [tools]}}
"""
        },
    )
    assert "FG0120" in lab("up", "--profile=b", check=2).stderr
    lab("up", "tool")
    lab("up")
    lab("status")
    lab("stop", "a")
    assert under_forge(lab, "--profile b up b")[1] == ["b", "tool"]


@pytest.mark.long
@pytest.mark.parametrize("is_up", [True, False])
def test_the_next_up_uses_what_build_has_made(lab, is_up):
    recipe = FILES["app/Dockerfile"] + "RUN cat /proc/sys/kernel/random/uuid >/id\n"
    write_files(lab.folder, FILES | {"app/Dockerfile": recipe})
    lab("up")
    before = lab.shell("my-web", "cat /id")
    if not is_up:
        lab("down")
    (image,) = lab.data("build", "--no-cache")["built"]
    assert (lab.folder / ".forge/state.json").exists() == is_up
    built = lab.docker("run", "--rm", image, "cat", "/id")
    lab("up")
    assert lab.shell("my-web", "cat /id") == built != before
    write_files(lab.folder, {"app/version": "2\n"})
    assert "its build inputs changed: version" in lab("plan").stdout


def test_a_test_service_runs_once_and_takes_only_its_new_volumes_with_it(lab):
    write_files(lab.folder, FILES)
    lab("run", "--rm", "db", "true")
    lab("down")
    assert lab("test", "--service=tests", check=3).stdout == "run\n"
    assert volumes(lab) == ["data.forge"]


@pytest.mark.long
@pytest.mark.parametrize("command", ["pull", "build --pull"])
def test_a_moved_tag_is_fetched_on_request_and_used_by_the_next_up(lab, command):
    busybox = Path(shutil.which("busybox"))
    tree = tar({"/bin/busybox": busybox, **library_files([busybox])})
    with registry() as hub:

        def publish(version):
            return hub.publish(
                "app", tree, {"Env": [f"V={version}"], "Cmd": ["/bin/busybox", "sleep", "600"]}
            )

        def running_version():
            return lab("exec", "-T", "web", "/bin/busybox", "sh", "-c", "echo $V").stdout.strip()

        image = publish(1)
        source = f'image: "{image}"' if command == "pull" else "build: app"
        compose = f"services: {{web: {{{source}, stop_signal: SIGKILL}}}}"
        write_files(lab.folder, {"compose.yaml": compose, "app/Dockerfile": f"FROM {image}\nENV A=b\n"})
        lab("up")
        publish(2)
        lab("up")
        lab(*command.split())
        assert running_version() == "1"
        lab("up")
        assert running_version() == "2"


@pytest.mark.long
def test_a_file_in_a_mounted_build_context_restarts_no_service_unasked(lab):
    compose = f"""
services:
  db: {{image: "{BOX}", command: serve}}
  web: {{build: app, command: serve, depends_on: [db], volumes: ["./app/src:/src"]}}
  proxy: {{image: "{BOX}", command: serve, depends_on: [web]}}
"""
    files = {"app/Dockerfile": f"FROM {BOX}\nCOPY . /built\n", "app/src/main": "1"}
    write_files(lab.folder, {"compose.yaml": compose, **files})
    sweep = ("fault", "sweep", "--command", "true", "--hold", "1", "--rest", "1", "pause:db", "kill:proxy")

    def restarts_web(*command):
        started = ("inspect", "--format={{.State.StartedAt}}", f"{lab.folder.name}-web")
        before = lab.docker(*started)
        done = lab(*command, check=None)
        assert done.returncode == 0 or "kill:proxy" in done.stdout, done.stderr
        return lab.docker(*started) != before

    lab("up")
    write_files(lab.folder, {"app/src/debug.log": "1"})
    assert not restarts_web("run", "--rm", "proxy", "true")
    assert not restarts_web(*sweep)
    assert "src/debug.log; pass --build" in lab("run", "--rm", "proxy", "true").stderr
    assert restarts_web("run", "--rm", "--build", "proxy", "true")

    write_files(lab.folder, {"app/src/main": "2"})
    lab("build")
    assert restarts_web("run", "--rm", "proxy", "true")
    write_files(lab.folder, {"app/not-mounted": "1"})
    assert restarts_web(*sweep)


@pytest.mark.long
def test_fifty_services_are_followed_within_the_descriptors_of_macos(lab):
    script = "until [ -e /signal/go ]; do echo waiting; sleep 5; done; echo went; exec serve"
    service = {"image": BOX, "command": ["sh", "-c", script], "volumes": ["./signal:/signal:ro"], "scale": 50}
    write_files(lab.folder, {"compose.yaml": json.dumps({"services": {"web": service}}), "signal/stop": ""})
    lab("up")
    argv = ["sh", "-c", 'ulimit -Sn 256; exec timeout 300 "$@"', "sh", sys.executable, "-m", "forge"]
    with subprocess.Popen(
        [*argv, "logs", "-f", "--tail=0"], cwd=lab.folder, env=lab.environ, stdout=subprocess.PIPE, text=True
    ) as follower:
        read_until(follower.stdout, "waiting")
        (lab.folder / "signal/go").touch()
        lines = {read_until(follower.stdout, "went").splitlines()[-1] for _ in range(50)}
        follower.terminate()
    assert len(lines) == 50

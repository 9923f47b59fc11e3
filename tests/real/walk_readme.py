"""A user who is not root follows the README with a built wheel, at both ends of what the package declares.

`make test-readme` runs this file. The install needs the package indexes; the user's commands have no network.
"""

import os
import re
import sys
import tempfile
import tomllib
from pathlib import Path

import pytest

from tests.kind import fetch
from tests.kit.guides import ROOT, blocks, shell
from tests.kit.installed import DAEMON, User
from tests.test_hatch_build import build

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
PYTHONS = re.findall(r"Python :: (3\.\d+)", str(PROJECT["classifiers"]))
ENDS = {"newest": (PYTHONS[-1], "highest"), "oldest": (PYTHONS[0], "lowest-direct")}
ASK = """curl -sSf --retry 60 --retry-delay 1 --retry-all-errors http://127.0.0.1:4000/v1/chat/completions \
  -H @- -H 'Content-Type: application/json' <<< "Authorization: Bearer $(cat key)" \
  -d '{"model": "llama", "max_tokens": 2, "messages": [{"role": "user", "content": "hi"}]}'"""


def block(language, marker):
    (found,) = (text for text in blocks("README.md", language) if marker in text)
    return found


def install(home, python, resolution):
    """The packages are copies, because the user cannot read root's caches."""
    assert build(home, "0").returncode == 0
    uv = [str(Path(sys.executable).with_name("uv")), "--quiet"]
    fetch.run([*uv, "venv", f"--python={fetch.python_for_all_users(python)}", f"{home}/venv"])
    wanted = [*map(str, home.glob("*.whl")), *PROJECT["dependencies"], "pytest>=8"]
    fetch.run(
        [
            *uv,
            "pip",
            "install",
            f"--python={home}/venv",
            "--link-mode=copy",
            f"--resolution={resolution}",
            *wanted,
        ]
    )
    fetch.run(["chown", "-Rh", f"{DAEMON}:{DAEMON}", f"{home}/venv"])


def run_as(user, folder, script, files=None):
    (user.lab / folder).mkdir(parents=True)
    for name, text in (files or {}).items():
        (user.lab / folder / name).write_text(text)
    user.take_ownership()
    become = f"setpriv --reuid={DAEMON} --regid={DAEMON} --clear-groups"
    env = user.env | {"ISOLATED": str(ROOT / "tests/real/isolated"), "SCRIPT": script}
    return shell(f'"$ISOLATED" {become} bash -eo pipefail -c "$SCRIPT"', cwd=user.lab / folder, env=env)


def transcript(marker):
    """Return the commands of one of the README's transcripts, and the lines that it shows as their output."""
    lines = block("console", marker).splitlines()
    commands = [line.removeprefix("$ ") for line in lines if line.startswith("$ ")]
    return commands, [line for line in lines if not line.startswith("$ ")]


def walk_the_clusters(user):
    commands, shown = transcript("two-clusters")
    output = run_as(user, "clusters", "\n".join(["trap 'praxis-forge down' ERR", *commands]))
    assert "\n".join(shown) in output
    assert not (user.lab / "clusters/.forge").exists()


def walk_the_drill(user):
    """Drill, fix the bug as the template says, and drill again, without git."""
    (init, drill, down), shown = transcript("fault drill")
    script = f"""
        {init}
        trap '{down}' EXIT
        drill() {{ {drill} "$@" && echo exit 0 || echo exit $?; }}
        drill
        sed -i '/To fix it, remove the next line/{{n;d}}' web.py
        drill --restart
    """
    broken, first_code, _, second_code, _ = re.split(r"(?m)^exit (\d+)$", run_as(user, "counter", script))
    assert (first_code, second_code) == ("6", "0")
    assert [line for line in shown if line not in broken.splitlines()] == []


def walk_the_fault_test(user):
    script = """
        praxis-forge config init --template failover
        pytest
        trap 'praxis-forge down' EXIT
        praxis-forge fault sweep --url http://proxy/ kill:proxy --expect proxy --hold 1 --report report
    """
    output = run_as(user, "failover", script)
    assert "2 passed" in output
    assert "down until restored" in output


def walk_the_gateway(user):
    """The second start opens the usage file that the first wrote."""
    config = re.sub(r"gpu-(\d):", r"127.0.0.\1:", block("yaml", "keys_file")).replace(
        "api.example.com", "127.0.0.3"
    )
    create_key, serve = (line.partition("#")[0] for line in block("sh", "praxis-edge").splitlines())
    script = f"""
        export PAID_API_KEY=unused
        trap 'kill $(jobs -p)' EXIT
        praxis-sim --host 0.0.0.0 --port 8000 --models llama >&2 &
        {create_key} >key
        for start in 1 2; do
          {serve} >&2 &
          {ASK}
          kill $!
          wait $!
        done
        praxis-edge usage
    """
    output = run_as(user, "gateway", script, {"praxis.yaml": config})
    assert output.count('"chat.completion"') == 2
    assert re.search(r"(?m)^alice .* llama +2 ", output), output


@pytest.mark.parametrize("end", ["newest", pytest.param("oldest", marks=pytest.mark.long)])
def test_the_readme(end):
    if reason := fetch.unsupported():
        pytest.skip(reason)
    assert os.geteuid() == 0, "run `make test-readme` as root, which can become another user"
    with tempfile.TemporaryDirectory(prefix="praxis-home-") as home:  # others cannot enter tmp_path
        install(Path(home), *ENDS[end])
        path = f"{home}/venv/bin:{os.defpath}:/usr/sbin"
        # DOCKER_HOST keeps the tests away from the machine's engine, and would stop `auto` from going on.
        no_engine = {"DOCKER_HOST": os.environ["DOCKER_HOST"], "FORGE_RUNTIME": "embedded"}
        user = User(Path(home), {"HOME": home, "PATH": path, **no_engine})
        walk_the_clusters(user)
        walk_the_drill(user)
        walk_the_fault_test(user)
        walk_the_gateway(user)

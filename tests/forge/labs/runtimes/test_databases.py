"""Real databases without an image and without root: the guide's recipe, and two labs on one port."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import yaml

from tests.forge.kit.compose import write_files
from tests.forge.kit.forked_forge import ForkedForge, UserForge
from tests.forge.kit.runtime_labs import write_lab
from tests.forge.kit.server_images import postgres_files
from tests.kind import fetch
from tests.kit.guides import blocks
from tests.kit.ports import free_port
from tests.kit.repeats import some_of

pytestmark = pytest.mark.slow


@pytest.fixture
def new_lab(tmp_path):
    def make(name, *programs):
        folder = tmp_path / name / name
        folder.mkdir(parents=True)
        path = os.pathsep.join(map(str, [*programs, postgres_files()[0] / "bin", os.environ["PATH"]]))
        env = {"FORGE_RUNTIME": "embedded", "FORGE_MIN_UPTIME": "0.05", "PATH": path}
        env |= {"XDG_STATE_HOME": str(folder.parent / "xdg"), "GIT_CEILING_DIRECTORIES": str(tmp_path)}
        forge = (UserForge if os.geteuid() == 0 else ForkedForge)(folder, env, 180)
        labs.callback(forge, "down", "-v", "--timeout=0")
        return forge

    with ExitStack() as labs:
        yield make


def write_recipe(forge, *names):
    """Write the guide's services, on free ports. Return the ports by their usual numbers."""
    (text,) = [one for one in blocks("docs/guides/forge/runtimes.md", "yaml") if "initdb" in one]
    ports = {usual: free_port() for usual in (5432, 3306, 6379)}
    for usual, port in ports.items():
        text = text.replace(str(usual), str(port))
    spec = yaml.safe_load(text)["spec"]
    write_lab(forge.folder, **{key: [one for one in spec[key] if one["name"] in names] for key in spec})
    return ports


def test_the_recipes_for_postgres_and_redis_keep_their_data_and_serve_a_session_fixture(new_lab):
    forge = new_lab("recipe")
    ports = write_recipe(forge, "postgres", "redis")
    (fixture,) = [one for one in blocks("docs/guides/forge/failover-tests.md", "python") if "session" in one]
    test = "import os\ndef test_a(database_url): assert os.system(f'psql {database_url} -c \"table a\"') == 0"
    write_files(forge.folder, {"conftest.py": fixture, "test_a.py": test})
    redis = ("exec", "-T", "postgres", "redis-cli", "-p", str(ports[6379]))
    forge("up", "--wait")
    forge("exec", "-T", "postgres", "psql", "-h", "localhost", "-U", "postgres", "-c", "create table a ()")
    forge(*redis, "set", "a", "kept")
    for command in ("stop", "down"):
        done = forge(command, "--quiet")
        assert done.stdout + done.stderr == ""
    forge("up", "--wait")
    assert forge(*redis, "get", "a").stdout == "kept\n"
    assert "1 passed" in forge("test", "--", sys.executable, "-B", "-m", "pytest", "-q").stdout


@pytest.mark.long
def test_the_recipe_for_mysql_keeps_its_data(new_lab):
    try:
        forge = new_lab("recipe", fetch.mysql())
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real-long` installs it")
    port = write_recipe(forge, "mysql")[3306]
    client = ("exec", "-T", "mysql", "mysql", "--no-defaults", "-uroot", "-h127.0.0.1", f"-P{port}", "-e")
    forge("up", "--wait")
    forge(*client, "create database shop")
    forge("down")
    forge("up", "--wait")
    assert "shop" in forge(*client, "show databases").stdout


PROCFILE = """\
db: initdb --no-sync -U postgres pg >/dev/null && exec postgres -D pg -k '' -h {listen}
release: psql -h localhost -U postgres -c "create table $(basename $PWD) ()"
web: sleep 600
"""
CHECK = {"type": "exec", "command": ["pg_isready", "-h", "localhost"], "interval": "200ms", "retries": 300}
STARTS = [
    pytest.param(start, check, marks=() if (start, check) == (0, True) else pytest.mark.long)
    for start in some_of(range(20))
    for check in (True, False)
]


@pytest.mark.parametrize(("start", "has_check"), STARTS)
def test_two_labs_of_one_procfile_never_touch_each_others_tables(new_lab, start, has_check):
    labs = {name: new_lab(name) for name in ("first", "second")}
    # Only one lab can have the port on 127.0.0.1. With the wildcard, each has it on its own address.
    listen = ("127.0.0.1", "0.0.0.0")[start % 2]
    files = {"Procfile": PROCFILE.format(listen=listen), ".env": f"PGPORT={free_port()}\n"}
    for forge in labs.values():
        write_files(forge.folder, files)
        forge("config", "init")
        if has_check:
            with (forge.folder / "forge.yaml").open("a") as file:
                file.write(f"    - {{name: db, healthCheck: {CHECK}}}\n")
    with ThreadPoolExecutor() as pool:
        ups = dict(zip(labs, pool.map(lambda forge: forge("up", check=None), labs.values()), strict=True))
    working = [name for name in labs if ups[name].returncode == 0]
    assert len(working) == 1 + start % 2, ups
    for name, forge in labs.items():
        if name not in working:
            assert "service/db did not come up" in ups[name].stderr.partition("error[")[2].splitlines()[0]
            continue
        query = "select tablename from pg_tables where schemaname = 'public'"
        tables = forge("exec", "-T", "web", "psql", "-h", "localhost", "-U", "postgres", "-Atc", query)
        assert tables.stdout.split() == [name]

"""Jobs on a real PostgreSQL behind nginx: `up` agrees with Compose, and a sweep keeps the user's rows."""

import pytest

from forge.api import open_lab
from tests.forge.kit.compose import write_files
from tests.forge.kit.server_images import nginx_image, postgres_image
from tests.forge.kit.sweeps import sweep_rows

pytestmark = pytest.mark.docker

COMPOSE = """
x-job: &job
  image: praxis.test/seeded-postgres:1
  entrypoint: [psql, -h, db, -U, postgres, -c]
  depends_on: {db: {condition: service_healthy}}
services:
  db:
    image: praxis.test/seeded-postgres:1
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres], interval: 1s, retries: 90}
  create: {<<: *job, command: [create database shop]}
  seed: {<<: *job, command: ["drop table if exists items; create table items (name text)"]}
  web:
    image: praxis.test/seeded-nginx:1
    ports: ["127.0.0.1::80"]
    depends_on: {seed: {condition: service_completed_successfully}}
"""
QUICK = ("--hold=1s", "--rest=200ms", "--rate=3", "--request-timeout=20s")


@pytest.fixture
def shop(docker, lab):
    postgres_image(docker, "praxis.test/seeded-postgres:1")
    nginx_image(docker, "praxis.test/seeded-nginx:1")
    write_files(lab.folder, {"compose.yaml": COMPOSE})
    return lab


def starts(lab, *names):
    return lab.docker(
        "inspect", "-f", "{{.State.StartedAt}}", *(f"{lab.folder.name}-{name}" for name in names)
    )


def test_only_up_repeats_a_job(shop, monkeypatch):
    shop("up")
    shop.shell("db", "psql -U postgres -c \"insert into items values ('mine')\"")
    before = starts(shop, "create", "seed", "web")

    for name, value in shop.environ.items():
        monkeypatch.setenv(name, value)
    with open_lab(shop.folder) as opened:
        opened.up(keep_data=True)  # as the pytest plugin does
    assert "FG0940" in shop("fault", "sweep", "--url=https://web/", "--recovery=100ms", check=6).stderr
    write_files(shop.folder, {"compose.yaml": COMPOSE.replace("name text", "title text")})
    assert starts(shop, "create", "seed", "web") == before

    request = f"--command=docker exec {shop.folder.name}-db psql -U postgres -c 'table items'"
    assert "the settings of seed" in shop("fault", "sweep", request, "kill:db", check=6).stderr
    rows, done = sweep_rows(shop, *QUICK, request, "--ignore-edits", "kill:db")
    assert rows["kill:db"]["outcome"] == "down"
    assert starts(shop, "create", "seed", "web") == before
    assert "did not run again: create, seed" in done.stdout
    assert "mine" in shop.shell("db", "psql -U postgres -c 'table items'")


@pytest.mark.long
def test_a_second_up_succeeds_as_under_compose(shop):
    for _ in range(2):
        shop.docker("compose", "up", "-d")
        code = shop.docker("wait", f"{shop.folder.name}-create-1")
        shop.docker("compose", "stop", "db")
    assert code == "1"
    shop("up")
    for _ in range(2):
        shop.docker("stop", f"{shop.folder.name}-db")
        said = shop("up").stderr
        assert "service/create succeeded earlier" in said
        assert "`praxis-forge --runtime docker service start JOB`" in said
        shop("status", check=6)

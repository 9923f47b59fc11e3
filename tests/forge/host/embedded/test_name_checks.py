"""`plan` names each name that will not resolve, and what to write instead."""

import os
import subprocess
import sys

import pytest

from forge.embedded.process.network.machine_resolver import why_bypassed
from forge.host.embedded import name_checks
from forge.spec.load import load
from tests.forge.kit.runtime_labs import write_lab


def warnings(tmp_path, web, **spec):
    services = [
        {"name": "shop-db", "command": ["true"], "aliases": ["db.shop.test"]},
        {"name": "web", "command": ["true"], **web},
    ]
    write_lab(tmp_path, services=services, **spec)
    return list(name_checks.unresolved_names(load(tmp_path / "forge.yaml").environment))


@pytest.fixture
def no_filter(monkeypatch):
    monkeypatch.setattr(name_checks, "why_unsupported", lambda: "no seccomp")


@pytest.mark.parametrize(
    ("web", "name"),
    [
        ({"env": {"URL": "postgres://me@shop-db/shop"}}, "shop-db"),
        ({"env": {"URL": "http://db.shop.test:80"}}, "db.shop.test"),
        ({"command": "psql -h shop-db"}, "shop-db"),
        ({"command": ["sh", "-c", "exec psql --host=shop-db"]}, "shop-db"),
        ({"healthCheck": {"type": "exec", "command": ["curl", "shop-db:80"]}}, "shop-db"),
    ],
)
def test_without_the_filter_each_use_is_named(tmp_path, no_filter, web, name):
    assert warnings(tmp_path, web) == [
        (
            f"the name '{name}' will not resolve in service web: no seccomp; "
            "write {{ services.shop-db.address }} instead, or use --runtime docker"
        )
    ]


def test_following_the_advice_ends_the_warning(tmp_path, no_filter):
    assert warnings(tmp_path, {"command": ["run", "web", "/shop-db", "{{ services.shop-db.address }}"]}) == []


def test_a_pod_is_told_of_the_services_variable(tmp_path, no_filter):
    steps = [
        {"type": "service", "name": "my-api", "port": 8000},
        {"type": "deployment", "name": "front", "image": "sh", "args": ["http://my-api:8000"]},
    ]
    (warning,) = warnings(tmp_path, {}, stacks={"web": {"steps": steps}})
    assert "in deployment front: no seccomp; write $(MY_API_SERVICE_HOST)" in warning


@pytest.mark.parametrize(
    ("web", "why"),
    [
        ({"env": {"FORGE_DIRECT_NETWORK": "1"}}, "it sets FORGE_DIRECT_NETWORK"),
        ({"network": "host"}, "`network: host`"),
    ],
)
def test_a_service_without_the_filter_is_named(tmp_path, web, why):
    assert warnings(tmp_path, {"command": "psql -h shop-db"}) == []
    (warning,) = warnings(tmp_path, {"command": "psql -h shop-db", **web})
    assert why in warning


@pytest.mark.parametrize(
    ("file", "text", "why"),
    [
        ("hosts", "127.0.0.1 localhost # db\n", ""),
        ("hosts", "10.0.0.1\tother DB\r\n", "/etc/hosts gives it the address 10.0.0.1"),
        ("nsswitch.conf", "hosts: files resolve [!UNAVAIL=return] dns myhostname", ""),
        ("nsswitch.conf", "hosts:files resolve", "the `hosts` line of /etc/nsswitch.conf lacks `dns`"),
        ("nsswitch.conf", "hosts: myhostname dns", "`myhostname` in /etc/nsswitch.conf answers with this machine's address"),
        ("resolv.conf", "options edns0 use-vc", "/etc/resolv.conf sends lookups over TCP (`use-vc`)"),
    ],
)  # fmt: skip
def test_a_resolver_that_goes_around_the_lab(tmp_path, file, text, why):
    (tmp_path / file).write_text(text)
    assert why_bypassed("db", is_own_hostname=True, etc=tmp_path) == why


@pytest.mark.slow
def test_plan_warns_where_the_kernel_refuses_the_filter(tmp_path):
    """A process can have only one filter that notifies, so one that nobody serves stands for WSL2's."""
    write_lab(
        tmp_path, services=[{"name": "db", "command": "true"}, {"name": "web", "command": "psql -h db"}]
    )
    script = (
        "import struct; from forge.embedded.process import seccomp; from forge.__main__ import main;"
        "seccomp._program = lambda _: struct.pack('HBBI', 6, 0, 0, 0x7FFF0000); seccomp.enter(); main()"
    )
    argv = [sys.executable, "-c", script, "--runtime", "embedded", "plan"]
    env = {**os.environ, "XDG_STATE_HOME": str(tmp_path)}
    said = subprocess.check_output(argv, cwd=tmp_path, env=env, stderr=subprocess.STDOUT, text=True)
    assert "the name 'db' will not resolve in service web: another program's seccomp listener" in said
    assert "WSL2's mirrored networking" in said
    assert "listen on $POD_IP" in said

"""grid-admin writes and updates the folder of a site without Kubernetes."""

import shlex
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import yaml
from cryptography import x509

from edge.cli.reports import configured_usage_file
from edge.config.load import load_partial
from edge.main import main as edge_main
from grid.admin import certificates
from grid.admin.main import main
from grid.admin.status.machine import read_machine
from grid.folder.declared import read_declared
from tests.grid.kit.chart_sites import render

pytestmark = pytest.mark.slow

SITES = Path("sites")
NETWORK = SITES / "east/resources/network.yaml"


def admin(command):
    return main(shlex.split(command))


def files():
    return {path: path.read_bytes() for path in SITES.rglob("*") if path.is_file()}


def revoke(*names):
    set_trust(revokedSites=list(names))


def set_trust(**fields):
    values = yaml.safe_load((SITES / "grid.yaml").read_text())
    values["trust"] |= fields
    (SITES / "grid.yaml").write_text(yaml.safe_dump(values))


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("flags", "gateways", "bound"),
    [
        ("--host 10.0.0.1 --model m=http://127.0.0.1:8000", ["edge", "provider"], "10.0.0.1"),
        ("--host fd00::1 --role provider", ["provider"], "[fd00::1]"),
        ("--host gpu.example --role edge", ["edge"], "0.0.0.0"),
        ("--host 203.0.113.1 --listen 10.0.0.1", ["edge", "provider"], "10.0.0.1"),
    ],
)
def test_a_machine_gets_a_unit_and_a_configuration_for_each_part(flags, gateways, bound):
    assert admin(f"init east {flags}") == 0
    units = sorted(path.stem.removeprefix("grid-east-") for path in SITES.glob("east/systemd/*.service"))
    assert units == sorted([*gateways, "operator"])
    assert sorted(path.stem for path in SITES.glob("east/*.yaml")) == gateways
    for name in gateways:
        (listener,) = load_partial(SITES / f"east/{name}.yaml", {}).gateway.listeners
        assert listener.address.rpartition(":")[0] == bound
    assert f"GRID_SWIM_BIND={bound}:7946" in (SITES / "east/operator.env").read_text()
    before = files()
    assert admin(f"init east {flags}") == 0
    assert files() == before


@pytest.mark.long
def test_the_gateways_are_valid_before_the_operator_has_run():
    admin("init east --host 127.0.0.1")
    for name in ("edge", "provider"):
        argv = [sys.executable, "-m", "edge", "-t", "-c", f"sites/east/{name}.yaml"]
        subprocess.run(argv, check=True, capture_output=True)


def test_usage_is_kept_outside_the_state_unless_a_folder_has_it_there(capsys):
    config = SITES / "east/edge.yaml"
    admin("init east --host 10.0.0.1")
    assert "back up sites/_ca" in capsys.readouterr().out
    file = configured_usage_file(config, {})
    assert (file.parent.name, file.parent.is_dir()) == ("usage", True)
    older = SITES / "east/state/edge.usage.db"
    older.touch()
    config.unlink()
    admin("init east --host 10.0.0.1")
    assert configured_usage_file(config, {}).samefile(older)


@pytest.mark.parametrize("flags", ["-c sites/east/edge.yaml", "--keys-file sites/east/secrets/api-keys.json"])
def test_revoking_a_key_at_a_site_names_the_other_edges(capfd, flags):
    admin("init east --host 127.0.0.1")
    assert edge_main(["key", "revoke", "admin", *flags.split()]) == 0
    assert "other edges keep accepting the key" in capfd.readouterr().err


@pytest.mark.parametrize(("days_left", "is_named"), [(0.5, True), (20, False)])
def test_status_names_a_public_certificate_that_ends_soon(days_left, is_named):
    admin("init east --host 127.244.89.1")
    end = x509.load_pem_x509_certificate((SITES / "east/public.crt").read_bytes()).not_valid_after_utc
    problems = read_machine(SITES / "east", end - timedelta(days=days_left)).problems
    assert any("public.crt is valid only until" in each for each in problems) == is_named


def test_git_would_commit_no_key():
    subprocess.run(["git", "init", "-q"], check=True)
    admin("init east --host 10.0.0.1")
    listed = subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], text=True).split()
    assert str(NETWORK) in listed
    assert [name for name in listed if "/secrets/" in name or "/state/" in name] == []
    assert (SITES / "east/state").stat().st_mode & 0o077 == 0


@pytest.mark.apiserver
def test_a_machine_has_the_resources_and_filters_of_the_chart():
    options = "init east --region eu --model m=http://a:1"
    admin(f"{options} --host 10.0.0.1")
    admin(f"{options} --dir cluster")
    trust = yaml.safe_load((SITES / "grid.yaml").read_text())["trust"]
    with_usage_file = {"replicas": 1, "persistence": {"enabled": True}}
    chart = render(Path("cluster"), "east", {"trust": trust, "provider": with_usage_file})
    for document in read_declared(SITES / "east", "grid-system").documents.values():
        if document["kind"] != "Secret":
            document["spec"].pop("gatewayEndpoint", None)  # the Service's address
            for gateway in document["spec"].get("gatewayRefs", ()):
                gateway["statusEndpoint"] = "https://edge-status.grid-system:9902/status"
            assert document == chart[document["kind"], document["metadata"]["name"]]
    for name in ("edge", "provider"):
        texts = (SITES / f"east/{name}.yaml").read_text(), chart["ConfigMap", name]["data"]["praxis.yaml"]
        chains = [yaml.safe_load(text)["filter_chains"][0]["filters"] for text in texts]
        assert [each["filter"] for each in chains[0]] == [each["filter"] for each in chains[1]]
        keepalives = {yaml.safe_load(text)["listeners"][0].get("stream_keepalive_ms") for text in texts}
        assert len(keepalives) == 1
        waits = [yaml.safe_load(text)["topology"]["cluster_defaults"] for text in texts]
        assert waits[0] == waits[1]


def test_a_unit_quotes_its_folder():
    admin("init east --host 10.0.0.1 --dir 'my 100% $ites'")
    unit = Path("my 100% $ites/east/systemd/grid-east-operator.service").read_text()
    assert f'--dir "{Path.cwd()}/my 100%% $$ites/east"\n' in unit


@pytest.mark.parametrize(
    ("first", "second", "message"),
    [
        ("init east --host 10.0.0.1", "join east", "pass --host"),
        ("init east", "join east --host 10.0.0.1", "omit --host"),
        ("init east", "update-trust east", "helm upgrade"),
        ("request east", "init east --role edge", "need --host"),
        ("request east", "init east --host a --cert-manager", "needs Kubernetes"),
        ("request east", "init east --host a --role edge --model m=http://a", "provides no models"),
    ],
)
def test_a_command_that_contradicts_the_site_changes_nothing(capsys, first, second, message):
    assert admin(first) == 0
    before = files()
    assert admin(second) == 1
    assert message in capsys.readouterr().err
    assert files() == before


@pytest.mark.parametrize("address", ["0.0.0.0", "10.0.0.1:7946", "10.0.0.256", "http://a", ""])
def test_a_host_needs_an_address_that_others_can_dial(capsys, address):
    with pytest.raises(SystemExit):
        admin(f"init east --host '{address}'")
    assert "at which other sites reach this machine" in capsys.readouterr().err


@pytest.mark.parametrize("after", ["", "  # mine too\n  gridId: mine\n"])
def test_update_trust_changes_only_the_trust(after):
    admin("init east --host 10.0.0.1")
    NETWORK.write_text(f"# mine\n{NETWORK.read_text()}{after}")
    revoke("west")
    expected = files()
    expected[NETWORK] = expected[NETWORK].replace(b"revokedSites: []", b"revokedSites:\n    - west")
    assert admin("update-trust east") == 0
    assert files() == expected


def test_an_old_grid_file_undoes_no_revocation(capsys):
    admin("init east --host 10.0.0.1")
    revoke("west")
    admin("update-trust east")
    revoke()
    assert admin("update-trust east") == 1
    assert "does not revoke west" in capsys.readouterr().err
    assert "- west" in NETWORK.read_text()


def test_an_old_grid_file_gives_no_grant_back(capsys):
    admin("init east --host 10.0.0.1")
    entries = [{"site": "west", "labels": ["team=x"]}, {"site": "west", "region": "eu"}]
    set_trust(grants=entries)
    assert admin("update-trust east") == 0
    network = read_declared(SITES / "east", "grid-system").documents["gridnetworks", "", "production"]
    assert network["spec"]["trust"]["grants"] == entries
    set_trust(grants=entries[:1])
    before = files()
    assert admin("update-trust east") == 1
    assert "lacks an entry for west" in capsys.readouterr().err
    assert files() == before


def test_an_old_grid_file_brings_no_removed_ca_back(capsys):
    admin("init east --host 10.0.0.1")
    current = (SITES / "_ca/ca-1.crt").read_text()
    removed = certificates.grid_ca(certificates.new_key(), datetime(2020, 1, 1, tzinfo=UTC))
    set_trust(caBundle=certificates.pem(removed).decode() + current)
    before = files()
    assert admin("update-trust east") == 1
    assert "an older CA" in capsys.readouterr().err
    assert files() == before


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"revokedSite": ["west"]}, "trust.revokedSite is an unknown field"),
        ({"grants": [{"site": "west", "regoin": "eu"}]}, "trust.grants.0.regoin is an unknown field"),
        ({"grants": [{"site": "West"}]}, "trust.grants.0.site: "),
        ({"grants": [{"site": "west", "labels": ["team"]}]}, "trust.grants.0.labels.0: "),
    ],
)
def test_update_trust_drops_no_mistyped_constraint(capsys, fields, message):
    admin("init east --host 10.0.0.1")
    set_trust(**fields)
    assert admin("update-trust east") == 1
    assert message in capsys.readouterr().err


@pytest.mark.parametrize("fault", ["unknown field", "is also in"])
@pytest.mark.parametrize(
    ("command", "file"),
    [
        ("update-trust east", NETWORK),
        ("renew east", SITES / "east/secrets/site-tls.yaml"),
        ("rotate-gossip east --step finish", SITES / "east/secrets/grid-swim-key.yaml"),
        ("join east --host 10.0.0.1", NETWORK),
    ],
)
def test_no_command_reports_what_the_operator_would_refuse(capsys, command, file, fault):
    admin("init east --host 10.0.0.1")
    revoke("west")
    if fault == "unknown field":
        file.write_text(file.read_text() + "mine: 1\n")
    else:
        file.with_name("copy.yaml").write_text(file.read_text())
    before = files()
    assert admin(command) == 1
    assert fault in capsys.readouterr().err
    assert files() == before


def test_a_fault_elsewhere_and_an_unknown_name_are_warnings_that_block_no_revocation(capsys):
    admin("init east --host 10.0.0.1")
    admin("request west")
    admin("invite west --seed 10.0.0.1:7946")
    NETWORK.with_name("providers.yaml").write_text("kind: Provider")
    revoke("west", "wset")
    assert admin("update-trust east") == 0
    warnings = capsys.readouterr().err
    assert "providers.yaml:1: kind" in warnings
    assert ("wset is revoked, but" in warnings, "west is revoked, but" in warnings) == (True, False)


@pytest.mark.parametrize("name", ["edge", "provider"])
def test_a_machine_waits_as_long_and_takes_as_much_as_the_short_form(name):
    admin("init east --host 10.0.0.1")
    Path("short.yaml").write_text("models: [{name: m, servers: ['http://127.0.0.1:1']}]")
    short = load_partial(Path("short.yaml"), {}).gateway
    machine = load_partial(SITES / f"east/{name}.yaml", {}).gateway
    assert machine.body_limits == short.body_limits
    assert machine.topology.cluster_defaults.first_byte_timeout_ms == short.clusters[0].first_byte_timeout_ms


def test_a_revocation_names_what_the_site_still_holds_once(capsys):
    admin("init east --host 127.0.0.1")
    grid = SITES / "grid.yaml"
    grid.write_text(grid.read_text().replace("revokedSites: []", "revokedSites: [west]"))
    for is_new in (True, False):
        capsys.readouterr()
        admin("update-trust east")
        said = capsys.readouterr().err
        assert {words in said for words in ("password", "keys.secret", "revoke admin --id west")} == {is_new}

"""`praxis-edge key` edits a key file without losing or revealing a key, and `--expand` prints what loads."""

import asyncio
import hashlib
import json
import os
import stat
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from edge.filters.api_key_auth.options import MAX_FILE_BYTES
from edge.keys.key_store import KeysUnchanged, create_key, expiry_time
from edge.main import main
from edge.server import key_report
from tests.edge.kit.in_process_gateway import built, write

SHORT = "keys_file: keys.json\nmodels:\n  - name: m\n    servers: [{url: 'http://127.0.0.1:1', api_key_env: LATER}]\n"


@pytest.fixture
def run(tmp_path, monkeypatch, capfd):
    """Run the command beside a short form. Return its exit code, stdout and stderr."""
    monkeypatch.chdir(write(tmp_path, SHORT).parent)
    monkeypatch.delenv("PRAXIS_CONFIG", raising=False)
    return lambda *argv: (main(argv), *capfd.readouterr())


def stored(file="keys.json"):
    return [(key["tenant"], key["sha256"]) for key in json.loads(Path(file).read_text())["keys"]]


def entry(tenant, key):
    return tenant, hashlib.sha256(key.strip().encode()).hexdigest()


def test_keys_are_printed_once_stored_hashed_and_revoked_by_tenant(run, tmp_path):
    tenants = ("alice", "bob", "alice")
    codes, keys, told = zip(*(run("key", "create", tenant) for tenant in tenants), strict=True)
    assert (codes, len(set(keys))) == ((0, 0, 0), 3)
    assert stored() == list(map(entry, tenants, keys, strict=False))
    assert "sk-" not in "".join(told)
    assert stat.S_IMODE(Path("keys.json").stat().st_mode) == 0o600
    assert run("key", "revoke", "alice") == (0, "", f"Removed 2 keys from {tmp_path}/keys.json.\n")
    assert stored() == [entry("bob", keys[1])]
    assert run("key", "revoke", "bob")[0] == 0
    assert stored() == []
    assert sorted(path.name for path in tmp_path.iterdir()) == [
        "keys.json",
        "keys.json.revoked",
        "praxis.yaml",
    ]


@pytest.mark.parametrize(
    "argv",
    [
        "-c other/praxis.yaml key create me",
        "key create me -c other/praxis.yaml",
        "key create me --keys-file other/keys.json",
    ],
)
def test_the_key_file_is_found(run, tmp_path, argv):
    write(tmp_path / "other", SHORT)
    Path("praxis.yaml").unlink()
    _, key, _ = run(*argv.split())
    assert stored("other/keys.json") == [entry("me", key)]


@pytest.mark.parametrize("is_short", [True, False])
def test_a_typo_elsewhere_does_not_keep_a_key_alive(run, is_short):
    run("key", "create", "eve")
    Path("praxis.yaml").write_text((SHORT if is_short else run("--expand")[1]) + "timeout_sec: 5\n")
    assert (run("key", "revoke", "eve")[0], stored()) == (0, [])
    Path("praxis.yaml").write_text("{")
    assert "no key was changed; use --keys-file" in run("key", "revoke", "eve")[2]


def test_the_expansion_loads_and_has_the_same_key_file(run, monkeypatch):
    Path("full.yaml").write_text(run("--expand")[1])
    _, key, _ = run("-c", "full.yaml", "key", "create", "me")
    assert stored() == [entry("me", key)]
    monkeypatch.setenv("LATER", "token")
    assert run("-c", "full.yaml", "-t") == (0, "", "")
    assert run("-T")[1].partition("\n")[2] == run("-c", "full.yaml", "-T")[1].partition("\n")[2] != ""


@pytest.mark.parametrize(
    ("content", "argv", "said"),
    [
        ("canary", "create me", "is not JSON: see line 1"),
        ('{"canary": "me"}', "create me", "is invalid"),
        ('{"keys": []}', "create me:canary", "a tenant's name has"),
        ('{"keys": []}', "revoke canary", "has no tenant of that name"),
        ('{"keys": []}', "create me --keys-file absent/keys.json", "cannot be written: No such file"),
    ],
    ids=["not JSON", "another shape", "a bad name", "an unknown name", "no directory"],
)
def test_a_refusal_changes_and_quotes_nothing(run, content, argv, said):
    Path("keys.json").write_text(content)
    code, output, errors = run("key", *argv.split())
    assert (code, output, Path("keys.json").read_text()) == (1, "", content)
    assert said in errors
    assert "canary" not in errors


def test_a_configuration_without_keys_says_what_to_add(run):
    Path("praxis.yaml").write_text(SHORT.partition("\n")[2])
    said = "praxis-edge: praxis.yaml names no key file: set keys_file, or use --keys-file\n"
    assert run("key", "create", "me") == (1, "", said)


def test_checking_never_creates_a_key(run):
    with pytest.raises(SystemExit, match="2"):
        run("-t", "key", "create", "me")
    assert not Path("keys.json").exists()


def test_a_link_the_mode_and_the_owner_are_kept(tmp_path):
    real, link = tmp_path / "real.json", tmp_path / "keys.json"
    real.touch()
    real.chmod(0o640)
    owner = (4711, 4712) if os.geteuid() == 0 else (os.geteuid(), os.getegid())
    os.chown(real, *owner)
    link.symlink_to(real)
    key = create_key(link, "me")
    assert (link.is_symlink(), stat.S_IMODE(real.stat().st_mode)) == (True, 0o640)
    assert (real.stat().st_uid, real.stat().st_gid) == owner
    assert stored(real) == [entry("me", key)]


def test_concurrent_commands_lose_no_key(tmp_path):
    with ThreadPoolExecutor(8) as pool:
        keys = list(pool.map(create_key, [tmp_path / "keys.json"] * 24, ["me"] * 24))
    assert sorted(stored(tmp_path / "keys.json")) == sorted(entry("me", key) for key in keys)


@pytest.mark.slow
def test_the_file_never_outgrows_what_a_gateway_reads(tmp_path):
    line = json.dumps({"tenant": "t" * 128, "sha256": "0" * 64}, separators=(",", ":"))
    content = '{"keys":[' + ",".join([line] * (MAX_FILE_BYTES // (len(line) + 2))) + "]}"
    (file := tmp_path / "keys.json").write_text(content)
    with pytest.raises(KeysUnchanged, match="would be larger"):
        create_key(file, "me")
    assert file.read_text() == content


def test_keys_are_listed_with_their_limits_and_revoked_by_id(run):
    _, plain, _ = run("key", "create", "alice")
    _, limited, _ = run("key", "create", "alice", "--expires", "2999-01-31T12:00+02:00", "--models", "a, b")
    plain_id, limited_id = (entry("", key)[1][:8] for key in (plain, limited))
    assert [line.split() for line in run("key", "list")[1].splitlines()] == [
        ["TENANT", "KEY", "EXPIRES", "MODELS"],
        ["alice", plain_id, "never", "all"],
        ["alice", limited_id, "2999-01-31T10:00:00Z", "a,", "b"],
    ]
    assert run("key", "revoke", "alice", "--id", "unknown")[0] == 1
    assert run("key", "revoke", "alice", "--id", plain_id)[0] == 0
    (left,) = json.loads(run("key", "list", "--json")[1])["keys"]
    assert (left["id"], left["expired"], left["models"]) == (limited_id, False, ["a", "b"])


def test_a_lifetime_counts_from_now():
    assert expiry_time("30d", 3600) == "1970-01-31T01:00:00Z"


@pytest.mark.parametrize(
    ("option", "value"),
    [("--expires", "01/02/2027"), ("--expires", "2001-01-01"), ("--expires", "999999999d"), ("--models", "llama-*"), ("--models", "")],
)  # fmt: skip
def test_an_unclear_limit_creates_no_key(run, option, value):
    code, key, told = run("key", "create", "alice", option, value)
    assert (code, key, Path("keys.json").exists()) == (1, "", False)
    assert option in told


@pytest.mark.parametrize(
    ("line", "warns"), [("timeout_sec: 5", True), ("listen: ${ONLY_THE_GATEWAY_HAS_IT}", False), ("", False)]
)
def test_a_new_key_that_a_typo_keeps_from_the_gateway_gets_a_warning(run, line, warns):
    Path("praxis.yaml").write_text(SHORT + line)
    code, _, told = run("key", "create", "alice")
    assert (code, "no gateway accepts this key until you fix praxis.yaml:5" in told) == (0, warns)


def test_a_model_that_the_configuration_lacks_gets_a_warning(run):
    code, key, told = run("key", "create", "alice", "--models", "m,typo")
    assert (code, stored()) == (0, [entry("alice", key)])
    assert told.splitlines()[1:] == ["praxis-edge: warning: praxis.yaml has no model 'typo'; it has m"]
    assert "warning" not in run("key", "create", "bob", "--models", "m")[2]
    Path("praxis.yaml").unlink()
    assert "warning" not in run("key", "create", "eve", "--models", "x", "--keys-file", "keys.json")[2]


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="the gateway answers at an abstract socket")
@pytest.mark.parametrize("is_readable", [True, False])
async def test_revoke_fails_if_the_gateway_cannot_read_the_key_file(run, tmp_path, monkeypatch, is_readable):
    create_key(tmp_path / "keys.json", "alice")
    config = built(tmp_path / "praxis.yaml", {"LATER": "key"})
    if not is_readable:  # permissions stop no test that runs as root, so the gateway's check is refused here
        monkeypatch.setattr(key_report, "_can_open", lambda _: False)
    async with asyncio.TaskGroup() as group:
        gateway = group.create_task(key_report.report_key_access(tmp_path / "praxis.yaml", lambda: config))
        await asyncio.sleep(0)
        code, _, told = await asyncio.to_thread(run, "key", "revoke", "alice")
        gateway.cancel()
    assert (code, "cannot read" in told) == (0 if is_readable else 1, not is_readable)
    assert stored() == []


def test_the_key_command_does_not_import_the_server():
    code = "import sys, edge.main, edge.cli.key_commands; print('edge.chain' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "False\n"

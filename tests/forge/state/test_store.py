"""The state file is written atomically, is private and can be recovered after corruption."""

import os
import shlex
import stat
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

from forge.errors import ForgeError
from forge.plan.values import Key, Owner, Recorded, RecordPhase
from forge.state.model import Operation, State
from forge.state.store import StateStore

pytestmark = pytest.mark.slow

STATE = State(Owner("lab", "1"))


@pytest.fixture
def store(tmp_path: Path) -> StateStore:
    return StateStore(tmp_path / "my lab" / ".forge")


def test_a_missing_file_means_no_state(store: StateStore) -> None:
    assert store.read() is None


def test_a_write_increments_the_generation(store: StateStore) -> None:
    assert store.write(STATE) == replace(STATE, generation=1)
    assert store.read() == replace(STATE, generation=1)


def test_an_empty_state_adopts_the_current_lab_name(store: StateStore) -> None:
    """The first `up` was interrupted immediately, and the lab was then renamed in forge.yaml."""
    store.write(STATE)
    assert store.read_or_new("renamed").owner == Owner("renamed", "1")
    holding = store.write(STATE.with_record(Recorded(Key("network", "lab"), RecordPhase.CREATED)))
    assert store.read_or_new("renamed") == holding


def test_the_previous_generation_is_kept(store: StateStore) -> None:
    second = store.write(store.write(STATE))
    assert store.read() == second
    assert StateStore(store.directory).backup.read_bytes() != store.path.read_bytes()
    store.backup.replace(store.path)
    assert store.read() == replace(STATE, generation=1)


def test_files_are_private_and_ignored_by_git(store: StateStore) -> None:
    store.write(STATE)
    assert stat.S_IMODE(store.path.stat().st_mode) == 0o600
    assert stat.S_IMODE(store.directory.stat().st_mode) == 0o700
    assert (store.directory / ".gitignore").read_text() == "*\n"


@pytest.mark.parametrize(
    "damage",
    [
        pytest.param(b"", id="empty"),
        pytest.param(b'{"apiVersion": "forge', id="cut off"),
        pytest.param(b"\x00\xff\xfe", id="not text"),
        pytest.param(b"[]", id="no object"),
        pytest.param(b'{"apiVersion": "forge.praxis.dev/state/v1alpha1", "version": 1}', id="fields missing"),
        pytest.param(b"[" * 100_000, id="nested without end"),
    ],
)
def test_a_corrupt_file_error_explains_how_to_restore_the_backup(store: StateStore, damage: bytes) -> None:
    store.write(store.write(STATE))
    store.path.write_bytes(damage)
    with pytest.raises(ForgeError) as raised:
        store.read()
    assert raised.value.code == "FG0201"
    assert store.path.read_bytes() == damage
    subprocess.run(shlex.split(raised.value.hint.partition("with: ")[2]), check=True)
    assert store.read() == replace(STATE, generation=1)


@pytest.mark.parametrize("backup", [None, "{"], ids=["none", "damaged too"])
def test_a_corrupt_file_without_a_backup_suggests_moving_it(store: StateStore, backup: str | None) -> None:
    store.write(STATE)
    store.path.write_text("{")
    if backup is not None:
        store.backup.write_text(backup)
    with pytest.raises(ForgeError, match="damaged") as raised:
        store.read()
    subprocess.run(shlex.split(raised.value.hint.partition("labels: ")[2]), check=True)
    assert store.read() is None


FULL_DISK = """
import resource, signal, sys
from pathlib import Path
from dataclasses import replace
from forge.errors import ForgeError
from forge.state.store import StateStore
store = StateStore(Path(sys.argv[1]))
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
resource.setrlimit(resource.RLIMIT_FSIZE, (64, 64))
try:
    store.write(store.read())
except ForgeError as error:
    print(error.code, error.why)
"""


def test_a_full_disk_leaves_the_file_as_it_was(store: StateStore) -> None:
    """The kernel fails the write partway, as on a full disk."""
    written = store.write(STATE)
    done = subprocess.run(
        [sys.executable, "-c", FULL_DISK, str(store.directory)], capture_output=True, text=True, check=True
    )
    assert done.stdout.startswith("FG0203 File too large")
    assert store.read() == written
    assert sorted(p.name for p in store.directory.iterdir()) == [
        ".gitignore",
        "fingerprint.key",
        "state.json",
    ]


def test_a_permission_error_is_reported(store: StateStore) -> None:
    store.write(STATE)
    store.directory.chmod(0o500)
    user = os.geteuid()
    os.seteuid(user or 1)  # root may write anywhere
    try:
        with pytest.raises(ForgeError) as raised:
            store.write(STATE)
    finally:
        os.seteuid(user)
    assert raised.value.code == "FG0203"


def test_logged_records_survive_a_crash_at_any_byte(store: StateStore) -> None:
    records = [Recorded(Key("service", f"s{n}"), RecordPhase.CREATED) for n in range(20)]
    states = [
        store.write(
            replace(STATE, resources={r.key: r for r in records[1:]}, last_operation=Operation("up", 0))
        )
    ]
    states.append(store.write(states[-1].with_record(records[0]), records[0].key))
    states.append(store.write(states[-1].without(records[1].key), records[1].key))
    log = store.log.read_bytes()
    assert log.count(b"\n") == 2
    for size in range(len(log) + 1):
        store.log.write_bytes(log[:size])
        assert StateStore(store.directory).read() == states[log[:size].count(b"\n")]
    last = store.write(states[-1].with_record(records[1]))
    assert not store.log.exists()
    store.log.write_bytes(log)  # as after a crash between the rewrite and the log's removal
    assert store.read() == last

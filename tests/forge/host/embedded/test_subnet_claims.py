"""Claiming and releasing loopback subnets."""

import shutil
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from forge.errors import NotOurs, OperationFailed
from forge.host.embedded import subnet_claims
from forge.host.embedded.subnet_claims import SubnetClaim


@pytest.fixture
def registry(tmp_path: Path) -> Path:
    return tmp_path / "registry"


def claim(tmp_path: Path, lab: str = "lab", second: int = 77, **fields: str) -> SubnetClaim:
    it = SubnetClaim(
        id=f"id-{lab}",
        name=f"praxis-forge-{lab}",
        subnet=f"127.{second}.0.0/16",
        key="network/lab",
        environment=lab,
        environment_id=f"eid-{lab}",
        fingerprint="f",
        state_dir=str(tmp_path / lab),
    )
    return replace(it, **fields)


def test_a_claim_is_there_until_it_is_released(registry: Path, tmp_path: Path) -> None:
    mine = claim(tmp_path)
    subnet_claims.acquire(registry, mine)
    assert subnet_claims.list_claims(registry) == [mine]
    subnet_claims.release(registry, mine.id)
    subnet_claims.release(registry, mine.id)
    assert subnet_claims.list_claims(registry) == []
    assert list(registry.glob("*.json")) == []
    assert list((tmp_path / "lab").rglob("*")) == [tmp_path / "lab" / "runtime"]


def test_a_machine_without_a_registry_has_no_claims(registry: Path) -> None:
    assert subnet_claims.list_claims(registry) == []
    subnet_claims.release(registry, "any")
    assert not registry.exists()


def test_another_environments_name_is_refused_whoever_is_first(registry: Path, tmp_path: Path) -> None:
    theirs = claim(tmp_path, "theirs", name="shared")
    subnet_claims.acquire(registry, theirs)
    with pytest.raises(NotOurs, match="FG0508"):
        subnet_claims.acquire(registry, claim(tmp_path, "mine", 78, name="shared"))
    assert subnet_claims.list_claims(registry) == [theirs]


@pytest.mark.parametrize("subnet", ["127.77.0.0/16", "127.77.4.0/24", "127.76.0.0/15"])
def test_an_overlapping_block_is_refused(registry: Path, tmp_path: Path, subnet: str) -> None:
    subnet_claims.acquire(registry, claim(tmp_path, "theirs"))
    with pytest.raises(OperationFailed, match="FG0509") as failure:
        subnet_claims.acquire(registry, claim(tmp_path, "mine", subnet=subnet))
    assert f"environment theirs ({tmp_path}/theirs)" in failure.value.why


def test_claiming_again_replaces_the_previous_claim(registry: Path, tmp_path: Path) -> None:
    first = claim(tmp_path)
    second = claim(tmp_path, second=78, id="new")
    subnet_claims.acquire(registry, first)
    subnet_claims.acquire(registry, second)
    assert subnet_claims.list_claims(registry) == [second]
    assert not first.marker.exists()


def test_a_deleted_directory_loses_its_claim(registry: Path, tmp_path: Path) -> None:
    subnet_claims.acquire(registry, claim(tmp_path, "old"))
    shutil.rmtree(tmp_path / "old")
    assert subnet_claims.list_claims(registry) == []
    fresh = claim(tmp_path, "new", name="praxis-forge-old")
    subnet_claims.acquire(registry, fresh)
    assert subnet_claims.list_claims(registry) == [fresh]


def test_a_recreated_directory_inherits_no_claim(registry: Path, tmp_path: Path) -> None:
    subnet_claims.acquire(registry, claim(tmp_path, "lab"))
    shutil.rmtree(tmp_path / "lab")
    again = claim(tmp_path, "lab", id="second-life", environment_id="another")
    subnet_claims.acquire(registry, again)
    assert subnet_claims.list_claims(registry) == [again]


def test_an_unreadable_claim_is_ignored(registry: Path, tmp_path: Path) -> None:
    registry.mkdir()
    (registry / "torn.json").write_text('{"id": "x"')
    (registry / "old.json").write_text('{"id": "x"}')
    assert subnet_claims.list_claims(registry) == []


def test_only_one_concurrent_claim_wins(registry: Path, tmp_path: Path) -> None:
    won: list[str] = []

    def take(name: str) -> None:
        try:
            subnet_claims.acquire(registry, claim(tmp_path, name))
        except OperationFailed:
            return
        won.append(name)

    threads = [threading.Thread(target=take, args=(f"lab{n}",)) for n in range(8)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(60)
    assert len(won) == 1
    assert [c.environment for c in subnet_claims.list_claims(registry)] == won


@pytest.mark.parametrize(
    ("environ", "folder"),
    [
        pytest.param({"XDG_STATE_HOME": "/x", "HOME": "/h"}, "/x/praxis-forge/networks", id="as told"),
        pytest.param({"HOME": "/h"}, "/h/.local/state/praxis-forge/networks", id="by default"),
        pytest.param(
            {"XDG_STATE_HOME": "rel", "HOME": "/h"},
            "/h/.local/state/praxis-forge/networks",
            id="a relative folder is to be ignored",
        ),
    ],
)
def test_the_registry_is_per_user(environ: dict[str, str], folder: str) -> None:
    assert subnet_claims.registry_dir(environ) == Path(folder)


def test_a_claim_is_found_after_home_changes(registry: Path, tmp_path: Path) -> None:
    """Otherwise `sudo`, cron and CI would see the network as missing, and `up` would recreate the lab."""
    mine = claim(tmp_path)
    subnet_claims.acquire(registry, mine)
    elsewhere = {"HOME": str(tmp_path / "other")}
    assert subnet_claims.registry_dir(elsewhere, Path(mine.state_dir)) == registry
    subnet_claims.release(registry, mine.id)
    assert subnet_claims.registry_dir(elsewhere, Path(mine.state_dir)) == subnet_claims.registry_dir(
        elsewhere
    )

"""Address allocations are stable and disjoint, and avoid subnets in use."""

from ipaddress import IPv4Address, IPv4Network

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.errors import ForgeError
from forge.plan.network.allocate import AllocationRequest, allocate, dynamic_range, is_allocated
from forge.plan.values import Allocation


def wanted(
    *services: str, runtime: str = "docker", subnet: str | None = None, network: bool = True
) -> AllocationRequest:
    return AllocationRequest("lab", runtime, network, services, subnet)


def test_nothing_is_allocated_without_a_network() -> None:
    assert allocate(wanted(network=False), Allocation(), {}) == Allocation()


def test_the_same_name_finds_the_same_subnet_again() -> None:
    assert allocate(wanted(), Allocation(), {}) == allocate(wanted(), Allocation(), {})


def test_allocations_survive_insertions() -> None:
    first = allocate(wanted("b", "d"), Allocation(), {})
    then = allocate(wanted("a", "b", "c", "d"), first, {"0.0.0.0/0": "default route", "0.0.0.0/1": "tun0"})
    assert {name: then.addresses[name] for name in ("b", "d")} == first.addresses
    assert len(set(then.addresses.values())) == 4


def test_a_freed_address_is_reused() -> None:
    first = allocate(wanted("a", "b"), Allocation(), {})
    then = allocate(wanted("b", "c"), first, {})
    assert then.addresses["c"] == first.addresses["a"]


def test_a_subnet_in_use_is_skipped() -> None:
    free = allocate(wanted(), Allocation(), {}).subnet
    assert free is not None
    moved = allocate(wanted(), Allocation(), {free: "network x"}).subnet
    assert moved is not None
    assert not IPv4Network(moved).overlaps(IPv4Network(free))


@pytest.mark.parametrize(
    ("want", "taken", "code", "why"),
    [
        pytest.param(wanted(subnet="10.0.0.0/24"), {"10.0.0.0/8": "route via eth0"}, "FG0601", "10.0.0.0/8 belongs to route via eth0", id="taken"),
        pytest.param(wanted(*"abcde", subnet="10.0.0.0/28"), {}, "FG0602", "room for 4 services", id="too small"),
        pytest.param(wanted(), {"10.64.0.0/10": "a VPN"}, "FG0601", "every candidate overlaps", id="no room anywhere"),
    ],
)  # fmt: skip
def test_allocation_failures_are_reported(
    want: AllocationRequest, taken: dict[str, str], code: str, why: str
) -> None:
    with pytest.raises(ForgeError) as raised:
        allocate(want, Allocation(), taken)
    assert raised.value.code == code
    assert why in raised.value.why


@pytest.mark.parametrize(
    ("needs", "taken", "advice"),
    [
        pytest.param({}, {"127.0.0.0/8": "other labs"}, "take down", id="no free range"),
        pytest.param({"embedded": tuple("abcdefghijklmnop")}, {}, "at most 15 clusters", id="16 clusters"),
        pytest.param({"services": tuple(map(str, range(4096)))}, {}, "fewer services", id="4,096 services"),
    ],
)  # fmt: skip
def test_the_embedded_runtime_does_not_advise_the_subnet_that_it_ignores(needs, taken, advice):
    with pytest.raises(ForgeError) as raised:
        allocate(AllocationRequest("lab", "embedded", network=True, **needs), Allocation(), taken)
    assert advice in raised.value.hint
    assert "spec.network.subnet" not in raised.value.hint


def test_our_own_fixed_subnet_is_not_a_conflict() -> None:
    mine = Allocation("10.0.0.0/24", {})
    assert (
        allocate(wanted(subnet="10.0.0.0/24"), mine, {"10.0.0.0/24": "network lab-net"}).subnet
        == "10.0.0.0/24"
    )


def test_a_changed_subnet_drops_the_old_addresses() -> None:
    before = allocate(wanted("a"), Allocation(), {})
    after = allocate(wanted("a", subnet="10.9.0.0/24"), before, {})
    assert IPv4Address(after.addresses["a"]) in IPv4Network("10.9.0.0/24")


@pytest.mark.slow
@given(
    st.sets(st.from_regex(r"[a-z]{1,8}", fullmatch=True), max_size=60),
    st.sampled_from(["docker", "embedded"]),
)
def test_addresses_are_distinct_and_outside_the_engine_range(names: set[str], runtime: str) -> None:
    given_ = allocate(wanted(*sorted(names), runtime=runtime), Allocation(), {})
    subnet = IPv4Network(str(given_.subnet))
    addresses = [IPv4Address(a) for a in given_.addresses.values()]
    assert len(set(addresses)) == len(names)
    assert all(a in subnet and a not in (subnet[0], subnet[-1]) for a in addresses)
    if runtime == "docker":
        assert all(a not in IPv4Network(dynamic_range(str(subnet))) for a in addresses)


def test_two_hundred_services_fit() -> None:
    given_ = allocate(wanted(*(f"s{i}" for i in range(200))), Allocation(), {})
    assert len(given_.addresses) == 200


@pytest.mark.parametrize(
    ("want", "settled"),
    [
        pytest.param(wanted("a"), True, id="all there"),
        pytest.param(wanted("a", "b"), False, id="one is new"),
        pytest.param(wanted("a", subnet="10.1.0.0/24"), False, id="another subnet is asked"),
        pytest.param(wanted("a", network=False), True, id="no network is asked"),
    ],
)
def test_is_settled(want: AllocationRequest, settled: bool) -> None:
    assert is_allocated(want, Allocation("10.0.0.0/24", {"a": "10.0.0.64"})) is settled


@pytest.mark.slow
def test_a_new_subnet_avoids_the_ranges_of_clusters_and_a_recorded_one_stays():
    given = IPv4Network("10.64.0.0/12")
    requests = [
        AllocationRequest(f"lab{n}", "docker", network=True, cluster_ranges=(given,)) for n in range(60)
    ]
    subnets = {IPv4Network(allocate(request, Allocation(), {}).subnet) for request in requests}
    assert not any(one.overlaps(used) for one in subnets for used in (given, IPv4Network("10.96.0.0/12")))
    assert allocate(requests[0], Allocation("10.96.4.0/22"), {}).subnet == "10.96.4.0/22"

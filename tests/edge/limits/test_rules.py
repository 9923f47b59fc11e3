"""Which limits a gateway publishes and inherits."""

from fnmatch import fnmatchcase

import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.config.limits import MODELS, NO_LIMITS, Limits, Setting, strictest
from edge.filters.grid_route.options import Options as RouteOptions
from edge.filters.model_authorization.options import Options as GrantOptions
from edge.keys.shared_limits import Author, SharedLimits
from edge.limits import documents
from edge.limits.documents import Known
from edge.limits.rules import combine, inherit, suspensions
from edge.limits.standing import find_standing

PATTERNS = st.lists(st.text("ab*", min_size=1, max_size=5), max_size=2).map(tuple)


def budget(default=None, **tenants):
    return Limits({"usd_per_month": Setting(default, tenants)})


def standing(stated, *peers, own_defaults=()):
    known = Known()
    for number, limits in enumerate(peers):
        known = documents.publish(known, str(number), f"peer-{number}", limits)
    return find_standing(stated, own_defaults, known, "own")


@given(PATTERNS, PATTERNS, st.text("ab", max_size=6))
def test_the_strictest_of_two_grants_allows_exactly_what_both_allow(first, second, model):
    def allows(patterns):
        return any(fnmatchcase(model, pattern) for pattern in patterns)

    assert allows(strictest(MODELS, first, second)) == (allows(first) and allows(second))


@pytest.mark.parametrize(
    "options",
    [
        GrantOptions(tools={"anna": ["search"]}),
        GrantOptions(default=["*"]),
        RouteOptions(overlay_file="/o.json", default_regions=None, default_external_egress="allow"),
    ],
)
def test_a_default_that_is_omitted_or_allows_everything_states_nothing(options):
    assert combine([Limits(options.limits())]) == NO_LIMITS


def test_a_listener_that_the_file_leaves_unlimited_beside_a_limited_one_is_spared():
    regions = Limits({"regions": Setting(("eu",))})
    stated = {"public": budget(20), "partners": regions, "internal": NO_LIMITS}
    found = standing(stated, budget(anna=1), Limits({"usd_per_day": Setting(5)}))
    inherited = {name: sorted(limits.settings) for name, limits in found.listeners.items()}
    assert inherited == {
        "public": ["usd_per_day", "usd_per_month"],
        "partners": ["usd_per_day"],
        "internal": [],
    }


def test_own_defaults_only_leaves_the_default_out_of_the_document():
    found = standing({"main": budget(20, anna=5)}, budget(1, bob=2), own_defaults=["usd_per_month"])
    assert (found.published, found.differences) == (budget(anna=5), ())
    assert found.inherited == budget(anna=None, bob=2)


def test_files_differ_only_where_both_state_a_value():
    found = standing({"main": budget(20, anna=5, bob=1)}, budget(30, anna=None), budget(bob=1, carol=7))
    assert found.differences == (
        "the default of usd_per_month differs between files: 30 at peer-0 (0), 20 at this gateway",
        "usd_per_month of anna differs between files: unlimited at peer-0 (0), 5 at this gateway",
    )


def test_a_process_with_an_older_file_publishes_nothing(tmp_path):
    config, keys = tmp_path / "praxis.yaml", tmp_path / "keys.json"
    draining = SharedLimits(keys, Author(config, "old", budget(900)))
    successor = SharedLimits(keys, Author(config, "new", budget(20)))
    for text, process in (("old", draining), ("new", successor), ("new", draining)):
        config.write_text(text)
        process.merge([])
    (document,) = draining.known.documents.values()
    assert (document.gateway, document.counter, document.limits) == (successor.own_id, 2, budget(20))


def regions(default=None, **tenants):
    return Limits({"regions": Setting(default, tenants)})


@pytest.mark.parametrize(
    ("own", "before", "after", "suspended"),
    [
        pytest.param(NO_LIMITS, NO_LIMITS, budget(5), {"anna", "bob", "ui/eve"}, id="a new default"),
        pytest.param(NO_LIMITS, budget(9, anna=None), budget(5, anna=None), {"bob", "ui/eve"}, id="a lower default"),
        pytest.param(NO_LIMITS, budget(5), budget(9), set(), id="a higher default"),
        pytest.param(budget(9), NO_LIMITS, budget(5), set(), id="the own default wins"),
        pytest.param(budget(anna=9), NO_LIMITS, budget(5), {"bob", "ui/eve"}, id="the own entry wins"),
        pytest.param(NO_LIMITS, budget(5, anna=9), budget(5), {"anna"}, id="an entry is removed"),
        pytest.param(budget(9), budget(anna=5), NO_LIMITS, set(), id="a strict entry is removed"),
        pytest.param(NO_LIMITS, NO_LIMITS, budget(ui=5), set(), id="a key's budget is not its people's"),
        pytest.param(NO_LIMITS, NO_LIMITS, regions(ui=("eu",)), {"ui/eve"}, id="a key's regions are"),
        pytest.param(regions(ui=("us",)), NO_LIMITS, regions(("eu",)), {"anna", "bob"}, id="and spare them a default"),
    ],
)  # fmt: skip
def test_who_is_suspended_if_a_peers_edit_cannot_be_loaded(own, before, after, suspended):
    found = suspensions(own, inherit(own, [before]), inherit(own, [after]))
    tenants = {"anna": None, "bob": None, "ui/eve": "ui"}
    assert {
        name for name, key in tenants.items() if any(each.covers(name, key) for each in found)
    } == suspended

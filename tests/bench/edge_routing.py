"""What a routing decision costs: CPU per request over 1,024 candidates in 50 models.

python -m tests.bench.edge_routing

Each row is one code path, cycling through the models. `selection` covers key derivation and candidate choice;
the others run from the header value to the stored binding. Results are medians of process CPU time, which
excludes waiting for a core. Goal: 15 µs per selection with affinity. `one model` is an artificial worst case
with all candidates under one name.
"""

from __future__ import annotations

import itertools
import statistics
import time
from collections.abc import Callable, Iterator

from edge.routing.affinity import AffinitySecret, read_session, session_key
from edge.routing.binding_rate import BindingRate
from edge.routing.bindings import BindingLimits, SessionBindings
from edge.routing.placement import PlacementRules, Session, place
from edge.routing.select import RouteQuery, SelectionPolicy, Spread, select
from edge.routing.snapshot import Snapshot, index
from grid.contract.overlay import MAX_CANDIDATES, Candidate, Tier
from tests.kit.routing import KIND, Everywhere, candidate, overlay

MODELS = 50
CALLS = 1_000
ROUNDS = 15
GOAL_US = 15.0
TIERS = (Tier.SAME_SITE, Tier.SAME_ZONE, Tier.SAME_REGION, Tier.CROSS_REGION)
RULES = PlacementRules(
    secrets=(AffinitySecret(bytes(range(32))),),
    limits=BindingLimits(rate=BindingRate(per_s=1e9, burst=10**9)),
)
ROTATING = PlacementRules(secrets=(*RULES.secrets, AffinitySecret(b"previous")), limits=RULES.limits)
TURNS = PlacementRules(SelectionPolicy(spread=Spread.ROUND_ROBIN))


def world(models: int, tiers: tuple[Tier, ...]) -> list[Candidate]:
    """Build the maximum number of candidates, split across *models* and then *tiers*, nearest first."""
    share = -(-MAX_CANDIDATES // models)
    return [
        candidate(f"site-{n % share}", n % share, name=f"model-{n // share}", tier=tiers[n % share * len(tiers) // share])
        for n in range(MAX_CANDIDATES)
    ]  # fmt: skip


def requests(
    snapshot: Snapshot, sessions: Iterator[bytes] | None
) -> Callable[[PlacementRules, SessionBindings], None]:
    names = itertools.cycle([name for _, name in snapshot.routes])
    allowed = frozenset(name for _, name in snapshot.routes)

    def one(rules: PlacementRules, bindings: SessionBindings) -> None:
        value = next(sessions) if sessions else None
        read = read_session(value, repeated=False)
        session = None if read is None else Session("tenant-42", read)
        if (
            place(
                snapshot, RouteQuery(KIND, next(names), allowed), session, rules, bindings, 0.0
            ).decision.candidate
            is None
        ):
            raise AssertionError("nobody was open")

    return one


def selections(snapshot: Snapshot) -> Callable[[PlacementRules, SessionBindings], None]:
    """Key derivation and selection only, as for a session with no binding."""
    names = itertools.cycle([name for _, name in snapshot.routes])
    sessions = fresh_sessions()

    def one(rules: PlacementRules, bindings: SessionBindings) -> None:
        name = next(names)
        key = session_key(rules.secrets[0], "tenant-42", next(sessions), KIND, name)
        if select(snapshot, RouteQuery(KIND, name), key=key).candidate is None:
            raise AssertionError("nobody was open")

    return one


def median_us(one: Callable[[PlacementRules, SessionBindings], None], rules: PlacementRules) -> float:
    """Return the median CPU microseconds per call, with bindings for 20,000 sessions."""
    rounds = []
    bindings = SessionBindings()
    for _ in range(ROUNDS):
        if len(bindings) >= rules.limits.max_entries - CALLS:
            bindings = SessionBindings()
        started = time.process_time()
        for _ in range(CALLS):
            one(rules, bindings)
        rounds.append((time.process_time() - started) / CALLS * 1e6)
    return statistics.median(rounds)


def fresh_sessions() -> Iterator[bytes]:
    return (b"conversation-%d" % n for n in itertools.count())


def known_sessions() -> Iterator[bytes]:
    """Repeat requests from the same 97 sessions for each model."""
    return itertools.cycle([b"conversation-%d" % n for n in range(97)])


def main() -> None:
    everywhere = Everywhere()
    usual = index(overlay(world(MODELS, TIERS)), everywhere, 0.0)
    flat = index(overlay(world(MODELS, TIERS[:1])), everywhere, 0.0)
    single = index(overlay(world(1, TIERS[:1])), everywhere, 0.0)
    rows = [
        ("held session", requests(usual, known_sessions()), RULES),
        ("held session, two secrets", requests(usual, known_sessions()), ROTATING),
        ("selection with affinity, 4 tiers", selections(usual), RULES),
        ("new session, placed and held, 4 tiers", requests(usual, fresh_sessions()), RULES),
        ("new session, placed and held, 21 equals", requests(flat, fresh_sessions()), RULES),
        ("no session, by rank", requests(usual, None), RULES),
        ("no session, in turns", requests(usual, None), TURNS),
        ("new session, one model, 1,024 equals", requests(single, fresh_sessions()), RULES),
    ]  # fmt: skip
    for name, one, rules in rows:
        found = median_us(one, rules)
        print(f"{name:45} {found:8.1f} us{'' if found <= GOAL_US else '   over the goal'}")
    document = overlay(world(MODELS, TIERS))
    started = time.process_time()
    for _ in range(20):
        index(document, everywhere, 0.0)
    print(f"{'index of a whole document':45} {(time.process_time() - started) / 20 * 1e3:8.2f} ms")


if __name__ == "__main__":
    main()

"""Place a request: look up its session binding, select a candidate and update the binding.

Only the binding table is modified. After a failed attempt, another call with that candidate in `tried`
rebinds the session to the next one.
"""

from dataclasses import dataclass, field
from typing import Final

from edge.routing.decision import Decision
from edge.routing.select import ANYWHERE, RouteQuery, SelectionPolicy, select
from edge.routing.sessions.affinity import AffinitySecret, session_key, tenant_tag
from edge.routing.sessions.bindings import Binding, BindingLimits, BindingOutcome, SessionBindings
from edge.routing.snapshot import Snapshot

_MAX_TAGS: Final = 1_024
_NO_SESSION: Final = BindingOutcome.NO_SESSION


@dataclass(frozen=True, slots=True)
class PlacementRules:
    """Selection policy and affinity settings.

    secrets: the current affinity secret, then any others accepted during a rotation. Bindings are looked up
        with all of them, and created with the first. Empty disables affinity.
    tags: cache of tenant tags for the current secret.
    """

    policy: SelectionPolicy = ANYWHERE
    secrets: tuple[AffinitySecret, ...] = ()
    limits: BindingLimits = field(default_factory=BindingLimits)
    tags: dict[str, bytes] = field(default_factory=dict, repr=False, compare=False)

    def tag(self, tenant: str) -> bytes:
        """Return a cached keyed hash of the tenant's name, to store in tables that outlive a request."""
        tag = self.tags.get(tenant)
        if tag is None:
            if len(self.tags) >= _MAX_TAGS:
                self.tags.clear()
            tag = self.tags[tenant] = tenant_tag(self.secrets[0], tenant)
        return tag


class Session:
    """A request's authenticated tenant and validated session ID."""

    __slots__ = ("_key", "id", "tenant")

    def __init__(self, tenant: str, id_: bytes) -> None:
        self.tenant, self.id = tenant, id_
        self._key: bytes | None = None

    def affinity_key(self, rules: PlacementRules, kind: str, name: str) -> bytes:
        """Return the hash that identifies this session for the model or tool *name*.

        It uses the current secret, and is cached, since a request asks for only one model or tool.
        """
        key = self._key
        if key is None:
            key = self._key = session_key(rules.secrets[0], self.tenant, self.id, kind, name)
        return key


@dataclass(slots=True)
class Placement:
    """The candidate chosen for a request, and what happened to its session binding.

    `key` is the session's affinity key, if it has one. It is the only session data that may be stored.
    """

    decision: Decision
    outcome: BindingOutcome
    key: bytes | None


def place(
    snapshot: Snapshot,
    query: RouteQuery,
    session: Session | None,
    rules: PlacementRules,
    bindings: SessionBindings,
    now: float,
    *,
    usable: bool = True,
) -> Placement:
    """Select a candidate for a request, and create or renew its session's binding to that candidate.

    No binding is made if there is no affinity secret, no candidate is chosen, the route lacks locality tiers,
    or a limit on bindings is reached.

    session: the request's session; None disables affinity.
    now: seconds on the binding table's clock.
    usable: False if the overlay has expired and may not route requests.
    """
    secrets = rules.secrets
    if session is None or not secrets:
        return Placement(select(snapshot, query, rules.policy, usable=usable), _NO_SESSION, None)
    key = session.affinity_key(rules, query.kind, query.name)
    found = bindings.find(key, rules.limits, now)
    if found is None and len(secrets) > 1:
        found = _find_with_previous_secret(query, session, rules, bindings, now)
    bound = None if found is None else found.stable_id
    decision = select(snapshot, query, rules.policy, key=key, bound=bound, usable=usable)
    candidate = decision.candidate
    if candidate is None or not snapshot.routes[query.kind, query.name].tiered:
        return Placement(decision, _NO_SESSION, key)
    if found is not None:
        return Placement(decision, bindings.renew(found, key, candidate.stable_id, now), key)
    tag = rules.tag(session.tenant)
    return Placement(decision, bindings.create(key, candidate.stable_id, tag, rules.limits, now), key)


def _find_with_previous_secret(
    query: RouteQuery, session: Session, rules: PlacementRules, bindings: SessionBindings, now: float
) -> Binding | None:
    """Find a binding created before the secret was rotated."""
    for secret in rules.secrets[1:]:
        key = session_key(secret, session.tenant, session.id, query.kind, query.name)
        found = bindings.find(key, rules.limits, now)
        if found is not None:
            return found
    return None

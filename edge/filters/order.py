"""Validate the order of a filter chain from each filter's Traits, reporting all problems at once."""

from collections.abc import Callable, Iterator, Sequence
from typing import Literal

from edge.chain import Step, Traits
from praxis_frozen import Frozen

type ClientCertMode = Literal["none", "request", "require"]


class OrderProblem(Frozen):
    """A problem with the order of a filter chain: the filter's index `at`, and the message `why`."""

    at: int
    why: str


class PlaceholderFilter:
    """Stand-in for a filter that failed to build. Checks that need its unknown traits are skipped."""

    def __init__(self, kind: object = None) -> None:
        traits = getattr(kind, "traits", None)
        self.is_known = isinstance(traits, Traits)
        self.traits: Traits = traits if isinstance(traits, Traits) else Traits()
        self.phase = 0 if kind is None or hasattr(kind, "on_head") else 1


def check_order(steps: Sequence[Step], client_cert_mode: ClientCertMode = "none") -> tuple[OrderProblem, ...]:
    """Return all ordering problems, in step order.

    client_cert_mode: the weakest mode among the listeners that use the chain.
    """
    problems = [problem for rule in RULES for problem in rule(steps)]
    problems += _check_client_certificates(steps, client_cert_mode)
    return tuple(sorted(problems, key=lambda problem: problem.at))


def _check_required_inputs(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    """Yield a problem for each filter that reads an Exchange field that no earlier filter sets.

    It is also a problem if the reader runs on the request's head, but the field is set only from the body.
    """
    for at, step in enumerate(steps):
        if any(map(_is_unknown, steps[:at])):
            return
        for fact in sorted(step.filter.traits.reads):
            writers = [i for i, other in enumerate(steps) if fact in other.filter.traits.writes]
            if not writers and any(map(_is_unknown, steps)):
                continue
            if not any(i < at for i in writers):
                where = (
                    f"{steps[writers[0]].name} sets it later in the chain"
                    if writers
                    else "no filter in this chain sets it"
                )
                if fact == "tenant" and not writers:
                    where += ": put api_key_auth or jwt_auth before it"
                yield OrderProblem(at, f"{step.name} needs the {fact}, and {where}")
            elif _phase(step) < min(_phase(steps[i]) for i in writers if i < at):
                yield OrderProblem(
                    at, f"{step.name} runs before the body is read and needs the {fact} from the body"
                )


def _check_optional_inputs(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    """Reject a filter that comes before the filter that sets one of its optional inputs.

    For example, an address rule before `forwarded_headers` would see only the proxy's address.
    """
    for at, step in enumerate(steps):
        for fact in sorted(step.filter.traits.heeds):
            if any(fact in other.filter.traits.writes for other in steps[:at]):
                continue
            later = [other.name for other in steps[at:] if fact in other.filter.traits.writes]
            if later:
                yield OrderProblem(at, f"{step.name} uses the {fact}, so it must come after {later[0]}")


def _check_load_balancer(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    """Yield a problem for each routing filter if the chain has no `load_balancer` filter.

    Without a load balancer, every request would get 404.
    """
    if any(_is_unknown(step) or "upstream" in step.filter.traits.writes for step in steps):
        return
    for at, step in enumerate(steps):
        if "cluster" in step.filter.traits.writes:
            yield OrderProblem(at, f"{step.name} chooses a cluster and needs a load_balancer after it")


def _check_single_writer(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    """Yield a problem if two filters without conditions set the same Exchange field."""
    writer: dict[str, str] = {}
    for at, step in enumerate(steps):
        if step.applies is not None:
            continue
        for fact in sorted(step.filter.traits.writes):
            if fact in writer:
                yield OrderProblem(at, f"{step.name} sets the {fact} that {writer[fact]} has already set")
            writer.setdefault(fact, step.name)


def _check_unreachable(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    for at, step in enumerate(steps[:-1]):
        if step.filter.traits.ends and step.applies is None:
            yield OrderProblem(
                at, f"{step.name} answers every request; {steps[at + 1].name} after it never runs"
            )


def _check_security_unconditional(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    """Reject conditions and fail-open on security filters, since both allow a bypass."""
    for at, step in enumerate(steps):
        if not step.filter.traits.security:
            continue
        if step.applies is not None:
            yield OrderProblem(at, f"{step.name} is a security filter and must not have conditions")
        if step.open_on_error:
            yield OrderProblem(at, f"{step.name} is a security filter and must fail closed")


def _check_security_before_routing(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    routed = next((step.name for step in steps if "cluster" in step.filter.traits.writes), None)
    seen_router = False
    for at, step in enumerate(steps):
        if seen_router and step.filter.traits.security:
            yield OrderProblem(
                at, f"{step.name} must come before {routed}, which chooses where the request goes"
            )
        seen_router = seen_router or "cluster" in step.filter.traits.writes


def _check_first(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    for at, step in enumerate(steps):
        if at and step.filter.traits.first:
            yield OrderProblem(at, f"{step.name} must be the first filter of its chain")


def _check_guard(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    for at, step in enumerate(steps):
        guard = step.filter.traits.guard
        if guard is None:
            continue
        opening = steps[0]
        if _is_unknown(opening):
            continue
        if opening.name != guard or opening.applies is not None or opening.open_on_error:
            yield OrderProblem(
                at, f"{step.name} needs {guard} as the chain's first filter, unconditional, failing closed"
            )


def _check_follower(steps: Sequence[Step]) -> Iterator[OrderProblem]:
    """Require each filter with a `followed_by` to be directly followed by the filter that it names."""
    for at, step in enumerate(steps):
        follower = getattr(step.filter, "followed_by", None)
        if follower is not None and [other.name for other in steps[at + 1 : at + 2]] != [follower]:
            yield OrderProblem(at, f"{step.name} must be followed directly by {follower}")


def _check_client_certificates(steps: Sequence[Step], mode: ClientCertMode) -> Iterator[OrderProblem]:
    for at, step in enumerate(steps):
        if step.filter.traits.needs_client_certificate and mode != "require":
            yield OrderProblem(at, f"{step.name} needs listeners with client_cert_mode: require")


def _is_unknown(step: Step) -> bool:
    return isinstance(step.filter, PlaceholderFilter) and not step.filter.is_known


def _phase(step: Step) -> int:
    """Return 0 if the step's filter runs on the request's head, and 1 if it runs once the body is read."""
    if step.filter.traits.is_body_filter:
        return 1
    if isinstance(step.filter, PlaceholderFilter):
        return step.filter.phase
    return 0 if hasattr(step.filter, "on_head") else 1


RULES: tuple[Callable[[Sequence[Step]], Iterator[OrderProblem]], ...] = (
    _check_required_inputs,
    _check_optional_inputs,
    _check_load_balancer,
    _check_single_writer,
    _check_unreachable,
    _check_security_unconditional,
    _check_security_before_routing,
    _check_first,
    _check_guard,
    _check_follower,
)

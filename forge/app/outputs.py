"""`output`: the captures, addresses and kubeconfig paths of a lab, for people and for scripts."""

from collections.abc import Callable, Iterator, Mapping
from difflib import get_close_matches

from forge.app.lab import LocatedLab, now
from forge.app.load_balancers import load_balancers
from forge.app.migration import with_current_hashes
from forge.app.observed import ObservedState, observe_lab
from forge.app.reconcile.desired import load_desired_state
from forge.app.run_options import DEFAULTS, RunOptions
from forge.app.runtime_choice import choose_runtime
from forge.app.secrets import all_secrets
from forge.errors import UsageError
from forge.plan.captures import records_with_moves
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.resources.clusters import ClusterResource
from forge.plan.values import Desired, Key, Observed, Phase
from forge.spec.redaction.names import may_name_secret
from forge.state.model import State
from praxis_frozen import Frozen


class Output(Frozen):
    """A value of a lab. Its name is a dotted path, such as `captures.east.ip`."""

    name: str
    value: str
    is_secret: bool = False


def outputs(lab: LocatedLab, note: Callable[[str], None], request: RunOptions = DEFAULTS) -> list[Output]:
    """Observe the lab and return its values by name. Raises UsageError FG0401 if it is not up."""
    state = lab.state()
    factories = request.factories(lab, state.owner)
    wanted: Mapping[Key, Desired] = {}
    clusters: Mapping[Key, ClusterResource] = {}
    if state.captures:
        desired, _ = load_desired_state(lab, state, factories, note)
        runtime, wanted, clusters = desired.runtime, desired.resources, desired.clusters
        state = with_current_hashes(state, wanted, factories.adapters(runtime).files)
        records = state.resources
    else:  # only captures need forge.yaml and the steps' objects, which take half of this command's time
        lab.reject_attachment("print outputs")
        if not state.resources:
            return []
        runtime = choose_runtime(lab, None, state, note)
        records = {key: record for key, record in state.resources.items() if key.cluster is None}
    host, adapters = factories.host(runtime), factories.adapters(runtime)
    live = ObservedState(host, adapters, state.owner, now(), records, key=state.key, faults=state.faults)
    observed = observe_lab(live, wanted, clusters)
    for record in records_with_moves(observed, state.resources):
        state = state.with_record(record)
    found = [*_captures(lab, state), *_addresses(adapters, state, observed)]
    return sorted(found, key=lambda output: output.name)


def select_output(found: list[Output], name: str, *, reveal: bool) -> Output:
    """Return the output with this name, or the only one whose name ends with it. Raises UsageError FG0408."""
    exact = [one for one in found if one.name == name]
    matches = exact or [one for one in found if one.name.endswith(f".{name}")]
    if len(matches) > 1:
        hint = f"choose one of {', '.join(one.name for one in matches)}"
        raise UsageError("FG0408", f"several outputs end with {name!r}", hint=hint, changed=False)
    if not matches:
        close = get_close_matches(name, [one.name for one in found], n=1)
        hint = f"did you mean {close[0]}?" if close else "`praxis-forge output` lists them"
        raise UsageError("FG0408", f"this lab has no output called {name!r}", hint=hint, changed=False)
    if matches[0].is_secret and not reveal:
        hint = f"to print it, run `praxis-forge output {name} --reveal`"
        raise UsageError("FG0408", f"{matches[0].name} may be a secret", hint=hint, changed=False)
    return matches[0]


def _captures(lab: LocatedLab, state: State) -> Iterator[Output]:
    if not state.captures:
        return
    redactor = all_secrets(lab, skip_unreachable=True).redactor()
    marked = state.secret_captures
    for cluster, captures in state.captures.items():
        for key, value in captures.items():
            is_secret = value in marked or may_name_secret(key) or redactor.text(value) != value
            yield Output(f"captures.{cluster}.{key}", value, is_secret)


def _addresses(adapters: LabAdapters, state: State, observed: Mapping[Key, Observed]) -> Iterator[Output]:
    for key, live in observed.items():
        if key.traits.is_cluster and live.phase is not Phase.BROKEN:
            yield Output(
                f"clusters.{key.name}.kubeconfig", str(adapters.clusters.access(key.name).kubeconfig)
            )
        elif key.kind in ("service", "forward") and live.address:
            yield Output(f"{key.kind}s.{key.name}.address", live.address)
    for service in load_balancers(adapters, state, observed):
        if service.addresses:
            yield Output(
                f"loadBalancers.{service.cluster}.{service.namespace}.{service.name}", service.addresses[0]
            )

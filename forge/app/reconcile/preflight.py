"""Checks that `plan` and `up` run before anything changes: manifests, ownership and ignored settings."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from threading import Event

from pydantic.alias_generators import to_camel

from forge.errors import OperationFailed, UsageError
from forge.plan.data_safety.ownership import is_owned
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.resource_kind import LabAdapters
from forge.plan.objects import ObjectRef
from forge.plan.resources import ClusterResource, Driver, ServiceResource, StepResource
from forge.plan.runtimes import traits_of
from forge.plan.services.first_start import first_start_warnings
from forge.plan.values import Key, Observed, Owner, Phase, Plan, Verb
from forge.spec.container_settings import ContainerSettings
from forge.spec.model import Environment
from forge.spec.stacks import StepType
from forge.stack.embedded_limits import embedded_limit
from forge.stack.lint import lint_steps
from forge.stack.objects.cluster_view import ClusterView
from forge.stack.objects.inventory import identities
from forge.stack.objects.other_labs import other_lab
from forge.state.model import State
from forge.threads import IMPORT_LOCK


def preflight(
    spec: Environment,
    plan: Plan,
    observed: Mapping[Key, Observed],
    state: State | None,
    adapters: LabAdapters,
) -> Iterator[str]:
    """Check a plan before anything changes, and yield warnings, such as for objects of another lab.

    Raises FG0734 or FG0748 for an invalid manifest, and FG0709 for a renamed existing cluster.
    """
    verbs = {action.change.key: action.change.verb for action in plan.actions}
    yield from _ignored_settings(spec, plan.runtime)
    if not verbs:
        return
    yield from first_start_warnings(plan, observed)
    if traits_of(plan.runtime).runs_images:
        yield from _changed_users(plan)
    yield from lint_steps(spec, adapters.files, verbs)
    steps = [
        d.resource for key, d in plan.desired.items() if key in verbs and isinstance(d.resource, StepResource)
    ]
    for key, desired in plan.desired.items():
        if not isinstance(cluster := desired.resource, ClusterResource):
            continue
        own = [step for step in steps if step.cluster == cluster.name]
        for step in own if cluster.driver is Driver.EMBEDDED else ():
            if advice := embedded_limit(step, adapters, Event()):
                yield f"{step.step.type} in stack {step.stack} of cluster {cluster.name}: {advice}"
        with suppress(OperationFailed):  # `up` reports an unreachable cluster
            if key in verbs and cluster.context and cluster.kubeconfig is None:
                with adapters.open_context(cluster.context or "") as kube:
                    if verbs[key] is Verb.CREATE and state is not None:
                        _reject_rename(cluster.name, kube.identity(), verbs, state)
                    yield from _foreign_objects(own, kube, state, adapters)
            elif own and key not in verbs and observed[key].phase is Phase.RUNNING:
                yield from _foreign_objects(own, adapters.kube(cluster.name), state, adapters)


def _changed_users(plan: Plan) -> Iterator[str]:
    with IMPORT_LOCK:
        from forge.host.engine.users import changed_user

    services_by_user: dict[str, list[str]] = {}
    for action in plan.actions:
        if action.change.verb not in (Verb.CREATE, Verb.REPLACE):
            continue
        service = plan.desired[action.change.key].resource
        if isinstance(service, ServiceResource) and (user := changed_user(service)):
            services_by_user.setdefault(user, []).append(service.name)
    for user, names in services_by_user.items():
        yield (
            f"{', '.join(names)} will run as your user ({user}) instead of the image's, because of a "
            "writable or private mount; to choose, set `user`, or mount readable files with :ro"
        )


def _ignored_settings(spec: Environment, runtime: str) -> Iterator[str]:
    if runtime != "embedded":
        return
    if spec.spec.network is not None and spec.spec.network.subnet is not None:
        yield "the embedded runtime ignores network.subnet and uses loopback addresses"
    if spec.spec.registry is not None:
        yield "the embedded runtime ignores registry"
    for image in spec.spec.images:
        if image.push is not None:
            yield f"the embedded runtime ignores push of image {image.name}"
    supported = ("hostname", "aliases", "stop_signal", "stop_grace_period", "stdin_open", "max_restarts")
    unsupported = [name for name in ContainerSettings.model_fields if name not in supported]
    for service in spec.spec.services:
        fields = [name for name in ("user", *unsupported) if getattr(service, name)]
        if fields:
            yield f"the embedded runtime ignores {', '.join(map(to_camel, fields))} of service {service.name}"
    for cluster in spec.spec.clusters:
        several = cluster.nodes.control_planes + cluster.nodes.workers > 1
        settings = {"nodes": several, "kindConfig": cluster.kind_config, "ports": cluster.ports}
        if cluster.driver != "existing" and (ignored := [name for name, value in settings.items() if value]):
            yield f"the embedded runtime ignores {', '.join(ignored)} of cluster {cluster.name}"


def _reject_rename(name: str, identity: str, verbs: Mapping[Key, Verb], state: State) -> None:
    for key, record in state.resources.items():
        dropped = key.cluster is not None and verbs.get(Key("cluster", key.cluster)) is Verb.REMOVE
        if dropped and record.id == identity and (record.objects or record.releases):
            raise UsageError(
                "FG0709",
                f"cannot rename existing cluster {key.cluster!r} to {name!r} while the lab is up",
                why="that would delete and recreate the lab's objects, including whole namespaces",
                hint=f"keep the name {key.cluster!r}, or run `praxis-forge down` first",
                changed=False,
            )


def _foreign_objects(
    steps: Sequence[StepResource], kube: Kube, state: State | None, adapters: LabAdapters
) -> Iterator[str]:
    """Warn about each object that exists, is not the lab's, and will be modified for the first time."""
    if not steps:
        return
    cluster, records = steps[0].cluster, state.resources if state is not None else {}
    view = ClusterView(steps[0], adapters, kube, records, Event())
    recorded = {
        ref.identity for k, r in records.items() if k.cluster == cluster for ref in r.objects if ref.uid
    }
    for step in steps:
        inventory, owner = view.inventory_of([step]), state.owner if state is not None else None
        for release in inventory.releases:
            if lab := other_lab(release, kube, owner):
                yield _taken(f"helm release {release.namespace}/{release.name}", cluster, lab)
        for ref in inventory.refs:
            if not recorded.isdisjoint(identities([ref])):
                continue
            if not (live := kube.get(*ref.address)) or (owner and is_owned(live, owner)):
                continue
            if lab := other_lab(live, kube, owner):
                yield _taken(ObjectRef.of(live), cluster, lab)
            else:
                refused = isinstance(step.step, StepType) and step.step.refuses_foreign_objects()
                effect = "refuse it without `overwrite: true`" if refused else "modify it but never delete it"
                yield f"{ObjectRef.of(live)} in cluster {cluster} is not this lab's; `up` will {effect}"


def _taken(what: object, cluster: str, lab: Owner) -> str:
    return f"{what} in cluster {cluster} belongs to lab {lab.environment}; `up` will refuse it"

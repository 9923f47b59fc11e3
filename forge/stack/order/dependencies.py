"""Derive dependencies between resources from step order, captures and files.

    in a cluster     cluster > routes, images and certificate Secrets > stack steps, in order;
                     load balancer > the first step that may need it
    across clusters  a step or service that reads captures.X.k waits for the capturing step; file_order.py
                     adds `after`, and the files that steps pass to each other
    on disk          certificates and secrets precede all stacks; a service waits for the steps that
                     write into its mounts and for the stacks listed in `after`; for clusters, see
                     mount_order.py

A resource also *follows* the sources of its values: it is re-evaluated when they change.
"""

import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import takewhile

from forge.plan.clusters.kind_config import has_custom_cni
from forge.plan.interfaces.files import Files
from forge.plan.resources import BalancerResource, LeafResource, StepResource
from forge.plan.values import Desired, Key, Need
from forge.spec.expression import bound_expressions
from forge.spec.model import Cluster, Environment
from forge.spec.services import Service
from forge.spec.stacks import ForEachStep, Step
from forge.stack.order.file_order import StepDependencies
from forge.stack.order.kubeconfig_readers import with_kubeconfig_order
from forge.stack.order.late_certificates import late_keys, with_late_certificates
from forge.stack.order.load_balancer import may_install_cni, needs_load_balancer
from forge.stack.order.mount_order import with_mount_order
from forge.stack.order.service_env import env_sources
from forge.stack.template import Scope, TemplateFailed, render

_KEY_MATERIAL = frozenset({"authority", "certificate", "secret"})
_BEFORE_STACKS = frozenset({"mirrors", "load", "certificate-secret"})


@dataclass
class _Edges:
    needs: set[Need] = field(default_factory=set)
    follows: set[Key] = field(default_factory=set)


def reruns(step: Step) -> bool:
    """Whether this type of step runs again whenever an earlier step of its stack runs."""
    if isinstance(step, ForEachStep):
        return any(inner.ONLY_WAITS for inner in step.leaves())
    return step.RERUNS


def with_dependencies(
    spec: Environment,
    desired: Mapping[Key, Desired],
    steps: Sequence[tuple[Key, StepResource]],
    files: Files | None = None,
) -> dict[Key, Desired]:
    """Return *desired* with each resource's dependencies filled in.

    `needs` holds the resources that it waits for, and `follows` those after whose change it is checked again.
    *steps* lists every cluster's steps in apply order.
    """
    producers = _capture_producers(steps)
    readable = None if files is None else files.within(spec.spec.root)
    links = StepDependencies(spec, steps)
    outputs = [*_material_paths(spec), *links.written_files()]
    found: dict[Key, _Edges] = {key: _Edges() for key in desired}
    for key in desired:
        if key.cluster is not None:
            _add_cluster_edges(key, desired, found[key])
        if isinstance(leaf := desired[key].resource, LeafResource):
            _add_template_edges(leaf.reads, producers, desired, found[key])
    for cluster in spec.spec.clusters:
        own = [(key, step) for key, step in steps if step.cluster == cluster.name and key in desired]
        _add_step_edges(cluster, own, desired, producers, found)
        _add_rerun_edges(own, found)
        _add_file_edges(cluster, own, outputs, found)
        if balancer := desired.get(Key("balancer", cluster.name)):
            cni = _cni_steps(cluster, own, readable) if _installs_metallb(balancer) else []
            found[balancer.key].needs |= {Need(key) for key in cni[-1:]}
            if first := _first_to_need(balancer, own[len(cni) :], readable):
                found[first].needs.add(Need(balancer.key))
    for service in spec.spec.services:
        edges = found.get(Key("service", service.name))
        if edges is not None:
            _add_service_edges(service, outputs, desired, steps, edges)
            _add_template_edges(_service_paths(service, spec), producers, desired, edges)
    merged = links.add_to({key: _merge_edges(d, found[key]) for key, d in desired.items()})
    merged = with_late_certificates(merged, [key for key, _ in steps])
    merged = with_kubeconfig_order(spec, merged, [key for key, _ in steps])
    return with_mount_order(spec, merged, outputs, "" if files is None else str(files.config_dir))


def _merge_edges(desired: Desired, edges: _Edges) -> Desired:
    inside = (Key("cluster", desired.key.cluster),) if desired.key.cluster is not None else ()
    return replace(
        desired,
        needs=tuple(sorted({*desired.needs, *edges.needs} - {Need(desired.key)})),
        follows=tuple(sorted({*desired.follows, *edges.follows} - {desired.key})),
        replaces_with=tuple(dict.fromkeys((*desired.replaces_with, *inside))),
    )


def _add_cluster_edges(key: Key, desired: Mapping[Key, Desired], edges: _Edges) -> None:
    """Make an in-cluster resource wait for its cluster, and be checked again when the cluster changes.

    Image loads and the load balancer also wait for the registry mirrors, and the load balancer for MetalLB's
    images.
    """
    cluster = Key("cluster", str(key.cluster))
    edges.needs.add(Need(cluster))
    edges.follows.add(cluster)
    mirrors = Key("mirrors", cluster.name)
    # Setting the mirrors restarts containerd, which would break a load in progress. The nodes also pull
    # MetalLB's images through the mirrors.
    if key.kind in ("balancer", "load") and mirrors in desired:
        edges.needs.add(Need(mirrors))
    if key.kind == "balancer":
        for other in desired:
            if other.kind == "load" and other.cluster == cluster.name and "metallb" in desired[other].name:
                edges.needs.add(Need(other))
    edges.follows |= {n.key for n in desired[key].needs if n.key.kind in _KEY_MATERIAL}


def _add_step_edges(
    cluster: Cluster,
    own: Sequence[tuple[Key, StepResource]],
    desired: Mapping[Key, Desired],
    producers: Mapping[tuple[str, str], tuple[Key, ...]],
    found: Mapping[Key, _Edges],
) -> None:
    """Chain one cluster's steps in order and link each to the values it reads."""
    before: list[Key] = []
    material = {k for k in desired if k.kind in ("certificate", "secret")}
    for key, step in own:
        edges = found[key]
        if before:
            edges.needs.add(Need(before[-1]))
        else:
            edges.needs |= {Need(k) for k in desired if k.kind in _KEY_MATERIAL}
            edges.needs |= {
                Need(k) for k in desired if k.kind in _BEFORE_STACKS and k.cluster == step.cluster
            }
            edges.needs -= set(map(Need, late_keys(desired)))
            # On a flat network, the replies to this cluster's pods need the routes on its peers too. So the
            # first step waits for every set of routes that involves this cluster.
            home = Need(Key("cluster", cluster.name))
            edges.needs |= {Need(k) for k, d in desired.items() if k.kind == "routes" and home in d.needs}
        paths = _paths(texts(step.step.model_dump(by_alias=True)), _static_scope(cluster, step.stack))
        _add_template_edges((*paths, *step.sources), producers, desired, edges)
        for capture in step.reads:
            made = producers.get(capture, ())
            edges.needs |= {Need(k) for k in made if k != key}
            edges.follows |= {k for k in made if k != key}
        if isinstance(step.step, ForEachStep) or any(one.IS_TEMPLATE for one in step.step.inputs()):
            edges.follows |= material
        before.append(key)


def _add_rerun_edges(own: Sequence[tuple[Key, StepResource]], found: Mapping[Key, _Edges]) -> None:
    """Add the dependencies that make steps such as `wait` run again after an earlier step of their stack."""
    since_rerun: dict[str, list[Key]] = {}  # by stack; the steps before these are followed transitively
    for key, step in own:
        if reruns(step.step):
            found[key].follows.update(since_rerun.pop(step.stack, ()))
        since_rerun.setdefault(step.stack, []).append(key)


def _add_file_edges(
    cluster: Cluster,
    own: Sequence[tuple[Key, StepResource]],
    outputs: Iterable[tuple[str, Key]],
    found: Mapping[Key, _Edges],
) -> None:
    """Make a step that reads a file be checked again after an earlier step that may write that file.

    The last earlier `exec` step of the same stack always counts as such a writer.
    """
    written = [(path, key) for path, key in outputs if key.cluster in (None, cluster.name)]
    later = {key for key, _ in own}
    last_command: dict[str, Key] = {}
    for key, step in own:
        for text in _input_paths(step.step):
            path = _render_static(text, cluster, step.stack)
            writers = (k for output, k in written if path is None or _overlaps(output, _normal(path)))
            found[key].follows.update(k for k in writers if k in found and k not in later)
            if step.stack in last_command:
                found[key].follows.add(last_command[step.stack])
        if not isinstance(step.step, ForEachStep) and step.step.RUNS_COMMAND:
            last_command[step.stack] = key
        later.remove(key)


def _input_paths(step: Step) -> Iterator[str]:
    return (one.name for leaf in step.leaves() for one in leaf.inputs() if one.IS_PATH)


def _installs_metallb(balancer: Desired) -> bool:
    return isinstance(balancer.resource, BalancerResource) and balancer.resource.manifest is not None


def _cni_steps(cluster: Cluster, own: Sequence[tuple[Key, StepResource]], files: Files | None) -> list[Key]:
    """Return the steps that may install the cluster's CNI, and so must run before MetalLB's pods can start.

    They are the leading steps of the first stack. The list is empty unless the cluster has a custom CNI.
    """
    if not has_custom_cni(cluster):
        return []
    leading = takewhile(lambda pair: pair[1].stack == cluster.stacks[0], own)
    return [key for key, _ in takewhile(lambda pair: may_install_cni(pair[1].step, files), leading)]


def _first_to_need(
    balancer: Desired, own: Sequence[tuple[Key, StepResource]], files: Files | None
) -> Key | None:
    """Return the first of the steps in *own* that must wait for the load balancer, or None.

    If Forge installs no MetalLB, that is simply the first step in *own*.
    """
    installs = _installs_metallb(balancer)
    return next((key for key, s in own if not installs or needs_load_balancer(s.step, files)), None)


def _add_template_edges(
    paths: Iterable[tuple[str, ...]],
    producers: Mapping[tuple[str, str], tuple[Key, ...]],
    desired: Mapping[Key, Desired],
    edges: _Edges,
) -> None:
    """Add dependencies on the captures, certificates and secrets that the templates read."""
    for words in paths:
        match words:
            case ("captures", cluster, key):
                keys = producers.get((cluster, key), ())
            case ("certificates", leaf, _):
                keys = (Key("certificate", leaf),)
            case ("clusters", name, *_):
                keys = (Key("cluster", name),)
            case ("authorities", name, _):
                keys = (Key("authority", name),)
            case ("secrets", name, *_):
                keys = (Key("secret", name),)
            case _:
                keys = ()
        edges.needs |= {Need(k) for k in keys if k in desired}
        edges.follows |= {k for k in keys if k in desired}


def reads_runtime_values(service: Service, spec: Environment) -> bool:
    """Whether a service's templates read values that exist only during `up`, such as captures or secrets."""
    late = ("captures", "certificates", "secrets", "clusters", "authorities")
    return any(words[0] in late for words in _service_paths(service, spec))


def _service_paths(service: Service, spec: Environment) -> Iterator[tuple[str, ...]]:
    cluster = next((c for c in spec.spec.clusters if c.name == service.from_cluster), None)
    return _paths(texts(service), _static_scope(cluster, "") if cluster else {})


def _paths(found: Iterable[str], scope: Scope) -> Iterator[tuple[str, ...]]:
    return (expression.words for text in found for expression in bound_expressions(text, scope))


def texts(value: object) -> Iterator[str]:
    """Yield the template strings nested in a value, or in a service's args and env."""
    match value:
        case str():
            if "{{" in value:
                yield value
        case Service():
            yield from texts([*value.arguments, *value.env.values()])
        case Mapping():
            yield from (t for inner in value.values() for t in texts(inner))
        case list() | tuple():
            yield from (t for inner in value for t in texts(inner))
        case _:
            return


def _capture_producers(
    steps: Sequence[tuple[Key, StepResource]],
) -> Mapping[tuple[str, str], tuple[Key, ...]]:
    made: dict[tuple[str, str], tuple[Key, ...]] = {}
    for key, step in steps:
        for name in step.writes:
            made[step.cluster, name] = (*made.get((step.cluster, name), ()), key)
    return made


def _add_service_edges(
    service: Service,
    outputs: Iterable[tuple[str, Key]],
    desired: Mapping[Key, Desired],
    steps: Sequence[tuple[Key, StepResource]],
    edges: _Edges,
) -> None:
    for name in service.after:
        cluster, _, stack = name.partition("/")
        own = [key for key, s in steps if s.cluster == cluster and s.stack == stack]
        edges.needs |= {Need(key) for key in own[-1:]}
        if (balancer := Key("balancer", cluster)) in desired and _installs_metallb(desired[balancer]):
            edges.needs.add(Need(balancer))
    sources = list(map(_normal, service.bind_sources.values()))
    for path, key in outputs:
        if key in desired and any(_overlaps(path, source) for source in sources):
            edges.needs.add(Need(key))
        if key in desired and any(_overlaps(path, _normal(source)) for source in env_sources(service)):
            edges.needs.add(Need(key))
            edges.follows.add(key)


def _material_paths(spec: Environment) -> Iterator[tuple[str, Key]]:
    """Yield the directory of each certificate and secret, with its key."""
    certificates = spec.spec.certificates
    for leaf in certificates.leaves if certificates else ():
        yield _normal(leaf.directory or f".forge/runtime/certs/{leaf.name}"), Key("certificate", leaf.name)
    for authority in certificates.authorities if certificates else ():
        yield f".forge/runtime/certs/{authority.name}", Key("authority", authority.name)
    for secret in spec.spec.secrets:
        yield f".forge/secrets/{secret.name}", Key("secret", secret.name)


def _static_scope(cluster: Cluster, stack: str) -> Scope:
    return {"cluster": {"name": cluster.name, "properties": cluster.properties}, "stack": {"name": stack}}


def _render_static(text: str, cluster: Cluster, stack: str) -> str | None:
    """Render a template, or return None if it needs runtime values."""
    try:
        return render(text, _static_scope(cluster, stack))
    except TemplateFailed:
        return None


def _normal(path: str) -> str:
    return posixpath.normpath(path)


def _overlaps(path: str, mounted: str) -> bool:
    """Whether two normalized paths are equal or one contains the other. `.` matches only itself."""
    return path == mounted or path.startswith(f"{mounted}/") or mounted.startswith(f"{path}/")

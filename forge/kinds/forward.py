"""The resource kind for port forwards from this machine to a Kubernetes Service.

Each forward starts after the last step that deploys to its cluster.
"""

from typing import Final

from forge import delete
from forge.plan.fingerprint import fingerprint
from forge.plan.interfaces.resource_kind import ApplyContext, PlanContext
from forge.plan.network.host_ports import forward_binding
from forge.plan.resources import ForwardResource, ServiceTarget
from forge.plan.values import Change, Desired, Key, Need, Observed
from forge.spec.forwards import Forward
from forge.spec.model import Environment
from forge.stack.order.flatten import flatten

KIND: Final = "forward"


def desire(spec: Environment, context: PlanContext) -> tuple[Desired, ...]:
    if not spec.spec.forwards:
        return ()
    last_steps = {step.cluster: key for key, step in flatten(spec)}
    return tuple(_desired(one, spec, context, last_steps.get(one.cluster)) for one in spec.spec.forwards)


def _desired(forward: Forward, spec: Environment, context: PlanContext, last_step: Key | None) -> Desired:
    driver = next(cluster.driver for cluster in spec.spec.clusters if cluster.name == forward.cluster)
    target = ServiceTarget(
        forward.cluster,
        forward.service or forward.name,
        forward.namespace,
        forward.port,
        direct=context.traits.uses_loopback and driver != "existing",
    )
    local = forward_binding(forward, context.allocation.ports)
    resource = ForwardResource(forward.name, target, local.bind, local.host)
    cluster = Key("cluster", forward.cluster)
    return Desired(
        key=Key(KIND, forward.name),
        name=forward.name,
        fingerprint=fingerprint(resource),
        resource=resource,
        needs=tuple(Need(key) for key in (cluster, last_step) if key is not None),
        replaces_with=(cluster,),
    )


def apply(change: Change, desired: Desired, observed: Observed | None, context: ApplyContext) -> str:
    resource = desired.resource
    if not isinstance(resource, ForwardResource):
        raise TypeError(f"{desired.key} is not a forward")
    access = context.clusters.access(resource.target.cluster)
    context.lab.forwards.start(resource, access, context.owner, desired.fingerprint)
    return resource.name


def stop(observed: Observed, context: ApplyContext) -> None:
    context.lab.forwards.stop(observed.key.name)


def remove(observed: Observed, context: ApplyContext) -> None:
    delete.forward(observed, context)

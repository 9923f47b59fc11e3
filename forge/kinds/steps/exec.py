"""Steps that run a command of this machine: exec and helm. Argument lists only; nothing secret is in them."""

from __future__ import annotations

from base64 import b64encode
from collections.abc import Iterator, Mapping

from forge.errors import ForgeError, OperationFailed
from forge.kinds.steps.manifests import command_failed
from forge.kinds.steps.task import StepResult, StepTask
from forge.plan.interfaces.clusters import ClusterAccess
from forge.spec.steps import ExecStep


def exec_(work: StepTask, step: ExecStep) -> StepResult:
    """In the folder of forge.yaml, with every cluster of the lab in reach as `kind-<prefix>-<name>`, the
    step's own as the current one."""
    argv = tuple(_resolve_argument(work, word, index) for index, word in enumerate(step.command))
    env = {"FORGE_CLUSTER": work.cluster, **step.env}
    ran = work.site.tools.run(
        argv,
        env=env,
        contexts=kube_contexts(work),
        secrets=(*step.env.values(), *secrets_to_mask(work)),
        progress=work.site.progress,
        cancel=work.until,
    )
    if ran.exit_code:
        raise command_failed(work.name, step.command[0], ran.exit_code, ran.lines)
    return StepResult()


def _resolve_argument(work: StepTask, word: str, index: int) -> str:
    """A path below the folder stays as it is, since that is where the command runs; one that climbs out
    of spec.root is refused."""
    if ".." in word.split("/") and not word.startswith("-") and "://" not in word:
        work.files.path(word)
    if index == 0 and "/" in word and not word.startswith("/"):
        return str(work.files.path(word))
    return word


def kube_contexts(work: StepTask) -> Mapping[str, ClusterAccess]:
    """By context name, the step's own cluster first; one that does not stand now is left out."""
    found: dict[str, ClusterAccess] = {}
    for cluster, context in work.resource.contexts.items():
        try:
            found[context] = work.site.clusters.access(cluster)
        except OperationFailed:
            if cluster == work.cluster:
                raise
    return found


def secrets_to_mask(work: StepTask) -> Iterator[str]:
    """Every generated secret as it might be printed."""
    known = work.leaf.scope.get("secrets")
    for name in known if isinstance(known, Mapping) else ():
        try:
            value = work.site.material.read_secret(str(name))
        except ForgeError:
            continue
        yield value.decode("utf-8", "replace").strip()
        yield b64encode(value).decode()
        yield value.hex()

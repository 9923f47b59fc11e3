"""Query and uninstall a Helm release, which may outlive the step that installed it."""

import json
from collections.abc import Mapping
from dataclasses import replace

from forge import delete
from forge.errors import ToolMissing
from forge.notes import WarningNote
from forge.plan.interfaces.clusters import ClusterAccess
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.progress import Cancel
from forge.plan.interfaces.resource_kind import ApplyContext
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import HelmRelease, Object
from forge.stack.exec.commands import command_failed
from forge.stack.helm.handover import ReleaseObjects
from forge.stack.helm.storage import record_ref, release_objects, with_status
from forge.stack.objects.other_labs import other_lab
from praxis_frozen import Frozen


class HelmClient(Frozen):
    """Run helm commands on one release. `name` identifies the caller in errors."""

    release: HelmRelease
    name: str
    context: ApplyContext
    clusters: Mapping[str, ClusterAccess]
    cancel: Cancel

    def run(self, verb: str, *flags: str) -> bytes | None:
        """Run `helm VERB` on the release, and return its output, or None if the release does not exist.

        Raises OperationFailed FG0740 if helm fails for another reason.
        """
        argv = ("helm", verb, self.release.name, "--namespace", self.release.namespace, *flags)
        result = self.context.tools.run(
            argv, contexts=self.clusters, progress=lambda _: None, cancel=self.cancel
        )
        if result.exit_code and not _is_not_found(result):
            raise command_failed(self.name, " ".join(argv[:3]), result.exit_code, result.lines)
        return None if result.exit_code else result.whole_output(f"helm {verb}")

    def status(self) -> Object | None:
        output = self.run("status", "--output", "json")
        return None if output is None else dict(json.loads(output))


def set_status(release: Object, status: str, kube: Kube) -> None:
    address = record_ref(release).address
    if secret := kube.get(*address):
        data = {"release": with_status(secret["data"]["release"], status)}
        kube.patch(*address, {"metadata": {"labels": {"status": status}}, "data": data})


def uninstall(release: HelmRelease, cluster: str, context: ApplyContext) -> None:
    """Uninstall the release if it is still the lab's, sparing objects that have moved to other steps.

    Raises ToolMissing FG0741 without helm, or OperationFailed FG0740 with helm's output.
    """
    kube = context.kube(cluster)
    release = replace(release, namespace=release.namespace or kube.namespace)
    where = f"{release.namespace}/{release.name}"
    if lab := other_lab(release, kube, context.owner):
        context.progress(
            WarningNote(f"keeping helm release {where}: it now belongs to lab {lab.environment}")
        )
        return
    if context.tools.find("helm") is None:
        raise _no_helm(where, cluster)
    context.progress(f"uninstalling helm release {where}")
    clusters = {"lab": context.clusters.access(cluster)}
    client = HelmClient(release, f"release {where} of cluster {cluster}", context, clusters, context.cancel)
    if status := client.status():
        objects = ReleaseObjects(release, kube)
        objects.detach_moved(context.owner)
        current = [] if status["info"]["status"] == "uninstalled" else list(release_objects(status))
        delete.before_helm(objects.strays(()), cluster, context)
        delete.known_objects(objects.strays(current), cluster, context, context.cancel)
        client.run("uninstall", "--wait")


def _is_not_found(result: CommandResult) -> bool:
    """Detect a missing release by helm's message, since all its failures share one exit code."""
    return any("release: not found" in line.lower() for line in result.lines)


def _no_helm(where: str, cluster: str) -> ToolMissing:
    return ToolMissing(
        "FG0741",
        f"helm release {where} of cluster {cluster} cannot be uninstalled",
        why="helm installed it, and the command 'helm' is not on PATH any more",
        hint="install helm, then run it again",
        changed=False,
    )

"""Run `kind create cluster`, from a cached node image if there is one."""

import os
import tempfile
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

from forge.errors import OperationFailed
from forge.host import command
from forge.host.clusters import readiness
from forge.host.clusters.kind import dns_probe, kind_cli, nodes
from forge.host.clusters.kind.failure import creation_error
from forge.host.clusters.state_files import ClusterDirectory
from forge.host.engine import Engine
from forge.host.images import node_image
from forge.host.kube import kubeconfig
from forge.notes import WarningNote
from forge.plan.interfaces.progress import Cancel, Progress
from forge.plan.resources import ClusterResource
from forge.plan.values import Owner
from praxis_frozen import Frozen


class KindRun(Frozen):
    """Runs `kind create cluster` for one cluster. `program` is the path of the kind binary.

    `on_nodes_up` is called once the nodes can take images, while Kubernetes still starts.
    """

    program: str
    engine: Engine
    owner: Owner
    folder: ClusterDirectory
    progress: Progress
    cancel: Cancel
    on_nodes_up: Callable[[], None]

    def create_nodes(self, wanted: ClusterResource) -> kubeconfig.KubeContext:
        """Run kind to create the nodes, and return the new cluster's kubeconfig.

        It tries the cached node image first if there is one, and falls back to the cluster's own image.
        """
        cached = node_image.find(self.engine, wanted)
        if cached is not None:
            self.progress(f"using the cached node image {cached}")
            try:
                return self._run_kind(replace(wanted, node_image=cached))
            except OperationFailed as error:
                self.progress(
                    WarningNote(f"kind failed ({error.why}); trying again without the cached node image")
                )
                nodes.remove_all(self.engine, wanted.full_name)
        return self._run_kind(wanted)

    def _run_kind(self, wanted: ClusterResource) -> kubeconfig.KubeContext:
        if self.cancel.is_set():
            raise readiness.interrupted(wanted.name)
        # In the cluster's own folder, `down` also deletes the credentials that a killed run leaves.
        parent = self.folder.path.absolute()
        with tempfile.TemporaryDirectory(prefix="kind-", dir=parent) as directory:
            folder = Path(directory)
            file, access = folder / "kind.yaml", folder / "kubeconfig"
            file.write_text(kind_cli.configuration(wanted, self.owner), encoding="utf-8")
            argv = [self.program, "create", "cluster", "--name", wanted.full_name]
            argv += ["--config", str(file), "--kubeconfig", str(access), "--retain"]
            argv += ["--image", wanted.node_image] if wanted.node_image else []
            env = kind_cli.environment(os.environ, self.engine, wanted.network)
            env["KUBECONFIG"] = str(access)
            patch_dns = partial(dns_probe.write_patch, self.engine, wanted.full_name, self.cancel)
            hooks = {kind_cli.STARTS_KUBEADM: self.on_nodes_up}
            hooks[kind_cli.CONFIGURES_NODES] = patch_dns
            on_line = kind_cli.progress_parser(self.progress, hooks)
            ended = command.run(argv, env, folder, on_line, self.cancel, keep=None)
            if ended.code is None:
                raise readiness.interrupted(wanted.name)
            if ended.code:
                raise creation_error(wanted.full_name, ended)
            try:
                return kubeconfig.read(access)
            except kubeconfig.InvalidKubeconfig as error:
                raise creation_error(wanted.full_name, ended, str(error)) from error

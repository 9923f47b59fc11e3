"""An import hook that keeps moved modules importable under the names that earlier releases had.

Each package that has lost a module calls `install`, so a program that uses none of them gets no hook.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Mapping
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

RENAMED = {
    "forge.api.drawing": "forge.api.report.drawing",
    "forge.api.latency_plot": "forge.api.report.latency_plot",
    "forge.api.linearizability": "forge.api.history.linearizability",
    "forge.app.fault": "forge.app.faults.inject",
    "forge.app.fault_injections": "forge.app.faults.targets",
    "forge.app.monitor.links": "forge.app.monitor.link_items",
    "forge.app.network_fault": "forge.app.faults.network",
    "forge.app.pause": "forge.app.stop",
    "forge.app.reconcile.links": "forge.app.reconcile.link_sync",
    "forge.embedded.lb.links": "forge.embedded.lb.impairments",
    "forge.host.embedded.links": "forge.host.embedded.link_tables",
    "forge.host.kube.threads": "forge.threads",
    "forge.kinds.fault": "forge.app.faults.workloads",
    "forge.plan.data": "forge.plan.services.volumes",
    "forge.spec.rules.links": "forge.spec.rules.link_ends",
    "forge.stack.chart_build": "forge.stack.helm.chart_build",
    "forge.stack.helm_chart": "forge.stack.helm.chart",
    "forge.stack.helm_client": "forge.stack.helm.client",
    "forge.stack.helm_crds": "forge.stack.helm.crds",
    "forge.stack.helm_fields": "forge.stack.helm.fields",
    "forge.stack.helm_handover": "forge.stack.helm.handover",
    "forge.stack.helm_storage": "forge.stack.helm.storage",
    "forge.stack.kind": "forge.stack.step_kind",
    "forge.stack.links": "forge.stack.order.file_order",
    "forge.stack.local_chart": "forge.stack.helm.local_chart",
    "forge.stack.workloads": "forge.stack.pods.workload_fields",
}
REGROUPED = {
    ("forge.sweep.drill", "forge.drill"): "findings jobs meter outcomes report run steady targets",
    ("forge.embedded.process", "forge.embedded.process.faults"): (
        "datagrams host_front host_link service_sockets sessions stalled_traffic switch"
    ),
    ("forge.embedded.process", "forge.embedded.process.kernel"): (
        "descriptors linux members orphans procfs sockaddr socket_calls socket_inodes"
    ),
    ("forge.embedded.process", "forge.embedded.process.lifecycle"): (
        "execute group_stop probes record restart spawn stop_order supervised"
    ),
    ("forge.embedded.process", "forge.embedded.process.network"): (
        "held_receive localhost machine_resolver name_server reservation udp_nat"
    ),
    ("forge.embedded.process", "forge.embedded.process.relays"): (
        "peer_connection peer_relay relay shapers udp_relay"
    ),
    ("forge.embedded.process", "forge.embedded.process.surroundings"): (
        "environ follow logs mounts nested_mounts search_path"
    ),
    ("forge.sweep", "forge.fault_run"): (
        "attached_rounds callers curl_flags discard error_lines health logs parts probes repair reset "
        "rounds stale_lab survey waits workloads"
    ),
    ("forge.plan", "forge.plan.build_context"): "build_file context_copies ignore",
    ("forge.plan", "forge.plan.clusters"): "kind_config kubeconfigs metallb",
    ("forge.plan", "forge.plan.compose"): "compose_project compose_volumes replicas",
    ("forge.plan", "forge.plan.data_safety"): "deletion_policy folders losses ownership",
    ("forge.plan", "forge.plan.faults"): "calls links node_faults pod_calls pod_refusal pod_traffic",
    ("forge.plan", "forge.plan.images"): "build_inputs node_images platforms pushes registries",
    ("forge.plan", "forge.plan.network"): "allocate flat_network host_ports listeners no_proxy sockets",
    ("forge.plan", "forge.plan.readiness"): "crash_loops crashes exits lifetimes patience",
    ("forge.plan", "forge.plan.restarts"): "editor_files live_update patch_layer source_files",
    ("forge.plan", "forge.plan.services"): "container_flags one_offs",
    ("forge.stack", "forge.stack.changes"): "command_edits fingerprint losses overlaps step_drift summary",
    ("forge.stack", "forge.stack.exec"): "commands invocation undo",
    ("forge.stack", "forge.stack.objects"): (
        "cluster_view drift field_sets handover ignored_fields inventory kustomized other_labs string_data"
    ),
    ("forge.stack", "forge.stack.order"): (
        "dependencies file_order flatten late_certificates load_balancer service_env"
    ),
    ("forge.stack", "forge.stack.pods"): "in_place pod_containers pod_inputs pod_states workload_status",
    ("forge.stack", "forge.stack.readiness"): (
        "conditions custom_resources deleted_jobs jobs old_pods owned_runs pod_status released_labs "
        "rollout status_conditions unblock"
    ),
}
"""For each pair of an old and a new package, the modules that have moved and kept their names."""
_EMPTIED_PACKAGES = ("forge.sweep.drill",)


def new_names(regrouped: Mapping[tuple[str, str], str]) -> dict[str, str]:
    """Return the new name of each module in a table like REGROUPED, by its old name."""
    names = {}
    for (old_package, new_package), modules in regrouped.items():
        for module in modules.split():
            names[f"{old_package}.{module}"] = f"{new_package}.{module}"
    return names


MOVED = RENAMED | new_names(REGROUPED)


class MovedModules:
    """An import hook that resolves old names to the new modules.

    Python asks it only about a module that it has not found.
    """

    def __init__(self) -> None:
        self.names: dict[str, str] = {}

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        if name in _EMPTIED_PACKAGES:  # an alias of the package would load each of its modules twice
            return ModuleSpec(name, None, is_package=True)
        return ModuleSpec(name, self) if name in self.names else None  # type: ignore[arg-type]

    def create_module(self, _: ModuleSpec) -> None:
        """Return None, so that Python creates an empty module, which `exec_module` then replaces."""

    def exec_module(self, placeholder: ModuleType) -> None:
        sys.modules[placeholder.__name__] = importlib.import_module(self.names[placeholder.__name__])


_HOOK = MovedModules()


def install(names: Mapping[str, str] = MOVED) -> None:
    _HOOK.names.update(names)
    if _HOOK not in sys.meta_path:
        sys.meta_path.append(_HOOK)


def forward(package_name: str, module_name: str) -> None:
    """Let a package offer the names of the module that once had the package's name."""
    package = sys.modules[package_name]

    def find(name: str) -> object:
        # `from package import module` asks for an attribute first, and must not load anything else.
        is_module = PathFinder.find_spec(f"{package_name}.{name}", package.__path__) is not None
        if is_module or (name.startswith("__") and name != "__all__"):
            what = f"module {package_name!r} has no attribute {name!r}"
            raise AttributeError(what)
        module = importlib.import_module(f"{package_name}.{module_name}")
        if name == "__all__":
            return [one for one in vars(module) if not one.startswith("_")]
        return getattr(module, name)

    vars(package)["__getattr__"] = find

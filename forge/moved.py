"""An import hook that keeps moved modules importable under the names that earlier releases had.

Each package that has lost a module calls `install`, so a program that uses none of them gets no hook.
"""

from __future__ import annotations

import importlib
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType

MOVED = {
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
    "forge.spec.rules.links": "forge.spec.rules.link_ends",
    "forge.stack.chart_build": "forge.stack.helm.chart_build",
    "forge.stack.helm_chart": "forge.stack.helm.chart",
    "forge.stack.helm_client": "forge.stack.helm.client",
    "forge.stack.helm_crds": "forge.stack.helm.crds",
    "forge.stack.helm_fields": "forge.stack.helm.fields",
    "forge.stack.helm_handover": "forge.stack.helm.handover",
    "forge.stack.helm_storage": "forge.stack.helm.storage",
    "forge.stack.links": "forge.stack.file_order",
    "forge.stack.local_chart": "forge.stack.helm.local_chart",
}


class MovedModules:
    """An import hook that resolves the old names in MOVED to the new modules.

    Python asks it only about a module that it has not found.
    """

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        return ModuleSpec(name, self) if name in MOVED else None  # type: ignore[arg-type]

    def create_module(self, _: ModuleSpec) -> None:
        """Return None, so that Python creates an empty module, which `exec_module` then replaces."""

    def exec_module(self, placeholder: ModuleType) -> None:
        sys.modules[placeholder.__name__] = importlib.import_module(MOVED[placeholder.__name__])


def install() -> None:
    if not any(isinstance(finder, MovedModules) for finder in sys.meta_path):
        sys.meta_path.append(MovedModules())

"""What most `praxis-forge` commands do before they read a lab. Only the fork server imports this module.

It does that work once, so that each forked command inherits the result.
"""

import gc
import importlib

from forge.catalog import KINDS
from forge.cli.main import parser
from forge.spec.model import Environment
from forge.spec.steps import STEP_TYPES, Stack

_LAZY_IMPORTS = (
    "filelock",
    "forge.app.discovery",
    "forge.app.down",
    "forge.app.faults.checks",
    "forge.app.faults.inject",
    "forge.app.plan_diff",
    "forge.app.read_ahead",
    "forge.app.restarts.workloads",
    "forge.app.services",
    "forge.app.status",
    "forge.cli.runner",
    "forge.cli.sweep",
    "forge.cli.watch",
    "forge.embedded.api.resources",
    "forge.host.clusters.drivers",
    "forge.host.clusters.embedded",
    "forge.host.compose",
    "forge.host.embedded.host",
    "forge.host.embedded.link_tables",
    "forge.host.embedded.name_checks",
    "forge.host.engine.host",
    "forge.host.forwards.processes",
    "forge.host.images.loader",
    "forge.host.key_material",
    "forge.host.kube.client",
    "forge.host.links.containers",
    "forge.host.metallb.install",
    "forge.host.pki.authorities",
    "forge.jsonpath",
    "forge.plan.build_context.build_file",
    "forge.probes.network",
    "forge.render.faults",
    "forge.render.status",
    "pydantic.dataclasses",
    "pydantic.type_adapter",
)

for name in _LAZY_IMPORTS:
    importlib.import_module(name)
list(KINDS.values())

for model in (Environment, Stack, *STEP_TYPES):  # each builds its validator at its first use
    model.model_rebuild()

list(parser().__self__.commands.values())  # builds every command

gc.set_threshold(250_000)  # as forge.__main__ does

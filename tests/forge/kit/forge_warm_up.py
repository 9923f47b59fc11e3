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
    "forge.app.restarts.workloads",
    "forge.app.services",
    "forge.app.status",
    "forge.cli.runner",
    "forge.cli.watch",
    "forge.embedded.api.resources",
    "forge.host.clusters.drivers",
    "forge.host.clusters.embedded",
    "forge.host.embedded.host",
    "forge.host.embedded.link_tables",
    "forge.host.engine.host",
    "forge.host.forwards.processes",
    "forge.host.images.loader",
    "forge.host.key_material",
    "forge.host.kube.client",
    "forge.host.metallb.install",
    "forge.probes.network",
    "forge.render.faults",
    "forge.render.status",
)

for name in _LAZY_IMPORTS:
    importlib.import_module(name)
list(KINDS.values())

for model in (Environment, Stack, *STEP_TYPES):  # each builds its validator at its first use
    model.model_rebuild()

list(parser().__self__.commands.values())  # builds every command

gc.set_threshold(250_000)  # as forge.__main__ does

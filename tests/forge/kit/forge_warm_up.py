"""What most `praxis-forge` commands do before they read a lab. Only the fork server imports this module.

It does that work once, so that each forked command inherits the result.
"""

import gc
import importlib

from forge.cli.main import parser
from forge.spec.model import Environment
from forge.spec.steps import STEP_TYPES

_LAZY_IMPORTS = (
    "forge.app.discovery",
    "forge.app.down",
    "forge.app.faults.inject",
    "forge.app.plan_diff",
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
    "forge.render.faults",
    "forge.render.status",
)

for name in _LAZY_IMPORTS:
    importlib.import_module(name)

for model in (Environment, *STEP_TYPES):  # each builds its validator at its first use
    model.model_rebuild()

parser()

gc.set_threshold(100_000)  # as forge.__main__ does

"""Keeps `helm` and `uninstall` importable from their path in release 0.2.0.

The Helm step itself is in forge/stack/steps/helm.py.
"""

from __future__ import annotations

from forge.stack.helm.client import uninstall
from forge.stack.steps.helm import HelmStep
from forge.stack.task import StepResult, StepTask

__all__ = ["helm", "uninstall"]


def helm(task: StepTask, step: HelmStep) -> StepResult:
    return step.run(task)

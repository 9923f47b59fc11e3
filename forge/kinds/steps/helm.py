"""The names that 0.2.0 released for forge/stack/steps/helm.py."""

from __future__ import annotations

from forge.stack.helm.client import uninstall
from forge.stack.steps.helm import HelmStep
from forge.stack.task import StepResult, StepTask

__all__ = ["helm", "uninstall"]


def helm(task: StepTask, step: HelmStep) -> StepResult:
    return step.run(task)

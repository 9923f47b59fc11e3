"""The registry of step types. Importing it loads them all, so other code imports forge.spec.stacks."""

from __future__ import annotations

from pkgutil import resolve_name

from forge.spec.stacks import BaseStep, ForEachStep, Stack, Step, StepType

__all__ = ["STEP_TYPES", "BaseStep", "ForEachStep", "Stack", "Step", "StepType"]


STEP_TYPES: tuple[type[Step], ...] = (
    resolve_name("forge.stack.steps.url:UrlStep"),
    resolve_name("forge.stack.steps.manifest:ManifestStep"),
    resolve_name("forge.stack.steps.kustomize:KustomizeStep"),
    resolve_name("forge.stack.steps.helm:HelmStep"),
    resolve_name("forge.stack.steps.deployment:DeploymentStep"),
    resolve_name("forge.stack.steps.service:ServiceStep"),
    resolve_name("forge.stack.steps.wait:WaitStep"),
    resolve_name("forge.stack.steps.exec:ExecStep"),
    ForEachStep,
    resolve_name("forge.stack.steps.metallb_auto_pool:MetallbAutoPoolStep"),
    resolve_name("forge.stack.steps.core_dns_forward:CoreDnsForwardStep"),
    resolve_name("forge.stack.steps.capture:CaptureStep"),
    resolve_name("forge.stack.steps.template_manifest:TemplateManifestStep"),
    resolve_name("forge.stack.steps.template_file:TemplateFileStep"),
    resolve_name("forge.stack.steps.configmap:ConfigMapStep"),
    resolve_name("forge.stack.steps.secret:SecretStep"),
    resolve_name("forge.stack.steps.kubeconfig:KubeconfigStep"),
    resolve_name("forge.stack.steps.delete:DeleteStep"),
    resolve_name("forge.stack.steps.http_wait:HttpWaitStep"),
)
"""In the order that messages and the schema list them."""

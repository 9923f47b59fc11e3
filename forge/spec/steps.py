"""The registry of step types.

Importing this module loads every step type, which is slow. Other code uses forge.spec.stacks, which imports
this module only when needed.
"""

from forge.spec.stacks import BaseStep, ForEachStep, Stack, Step, StepType
from forge.stack.steps.capture import CaptureStep
from forge.stack.steps.configmap import ConfigMapStep
from forge.stack.steps.core_dns_forward import CoreDnsForwardStep
from forge.stack.steps.delete import DeleteStep
from forge.stack.steps.deployment import DeploymentStep
from forge.stack.steps.exec import ExecStep
from forge.stack.steps.helm import HelmStep
from forge.stack.steps.http_wait import HttpWaitStep
from forge.stack.steps.kubeconfig import KubeconfigStep
from forge.stack.steps.kustomize import KustomizeStep
from forge.stack.steps.manifest import ManifestStep
from forge.stack.steps.metallb_auto_pool import MetallbAutoPoolStep
from forge.stack.steps.namespace import NamespaceStep
from forge.stack.steps.patch import PatchStep
from forge.stack.steps.secret import SecretStep
from forge.stack.steps.service import ServiceStep
from forge.stack.steps.template_file import TemplateFileStep
from forge.stack.steps.template_manifest import TemplateManifestStep
from forge.stack.steps.url import UrlStep
from forge.stack.steps.wait import WaitStep

__all__ = ["STEP_TYPES", "BaseStep", "ForEachStep", "Stack", "Step", "StepType"]


STEP_TYPES: tuple[type[Step], ...] = (
    UrlStep,
    ManifestStep,
    KustomizeStep,
    HelmStep,
    DeploymentStep,
    ServiceStep,
    WaitStep,
    ExecStep,
    ForEachStep,
    MetallbAutoPoolStep,
    CoreDnsForwardStep,
    CaptureStep,
    TemplateManifestStep,
    TemplateFileStep,
    ConfigMapStep,
    SecretStep,
    KubeconfigStep,
    DeleteStep,
    HttpWaitStep,
    NamespaceStep,
    PatchStep,
)
"""Every step type, in the order that messages and the schema list them."""

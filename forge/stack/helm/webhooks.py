"""Retry a Helm release while an admission webhook is still starting, as a manifest step does.

Each run of helm makes a revision and repeats the chart's hooks. So Forge first repeats server-side dry runs
of the chart's objects, and runs helm again once the webhook answers those.
"""

from collections.abc import Callable
from functools import partial

from forge.errors import OperationFailed
from forge.plan.interfaces.kube import Kube
from forge.plan.interfaces.tools import CommandResult
from forge.plan.objects import Object
from forge.retry import Deadline, poll_until
from forge.stack.helm.client import HelmClient
from forge.stack.objects.handover import HELM_MANAGER
from forge.stack.task import StepTask

WEBHOOK_DOWN = "failed calling webhook"
WEBHOOK_HINT = "check the webhook's pods; if they only start slowly, put a `wait` step before this one"
_DENIED = "denied the request"
_PATIENCE_S = 120.0
KEEP_HISTORY = "--history-max=0"
"""The helm flag for a retried upgrade that keeps all revisions, so failures do not displace good ones."""


def is_webhook_down(result: CommandResult) -> bool:
    """Whether helm failed because a webhook gave no answer, and none has refused the chart."""
    output = "\n".join(result.lines)
    return bool(result.exit_code) and WEBHOOK_DOWN in output and _DENIED not in output


def outlast_webhooks(
    task: StepTask, client: HelmClient, upgrade: Callable[..., CommandResult], *flags: str
) -> CommandResult:
    """Run *upgrade*, and repeat it while it fails because a webhook does not answer.

    Gives up after `_PATIENCE_S` or at the step's deadline, and returns the last result.
    """
    result = upgrade(*flags)
    patience = Deadline(task.deadline, _PATIENCE_S)
    # The dry runs do not include a hook's objects, so they may succeed while a webhook for those is still
    # down. This growing pause limits the retries in that case.
    pause_s = 0.5
    while is_webhook_down(result) and not patience.wait(pause_s):
        task.context.progress("waiting for a webhook that does not answer yet")
        for manifest in task.view.chart(client.release) or ():
            if poll_until(partial(_silent_webhook, manifest, task.kube), patience, slowest_s=2.0):
                break
        if patience.is_set():
            break
        result = upgrade(*flags, KEEP_HISTORY)
        pause_s *= 2
    if is_webhook_down(result) and task.context.cancel.is_set():
        raise task.stopped()
    return result


def _silent_webhook(manifest: Object, kube: Kube) -> str:
    """Dry-run an object, and return a reason to wait if a webhook does not answer.

    Other errors are ignored.
    """
    try:
        kube.dry_run(manifest, HELM_MANAGER)
    except OperationFailed as error:
        if WEBHOOK_DOWN in error.why:
            return WEBHOOK_DOWN
    return ""

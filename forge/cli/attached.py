"""Decide which commands work in a folder that is attached to a Compose project or kind cluster.

Any other command is refused, with a hint at the user's own tool.
"""

from __future__ import annotations

from forge.app.lab import LocatedLab

_WITHOUT_LOOKUP = (
    *("attach", "detach", "status", "ps", "fault list"),
    *("explain", "completion", "ls", "gc", "cache list", "cache clear", "config schema"),
)
"""The commands that work after `attach` without first refreshing the list of attached containers.

These commands need no container engine, or look the containers up themselves.
"""
_WITH_LOOKUP = (
    *("logs", "ui", "test", "export logs", "evidence mark", "evidence diff"),
    *("service list", "service logs", "service port", "cluster list", "cluster kubectl"),
)
_COMPOSE_VERBS = {
    "up": "up -d --wait",
    "apply": "up -d --wait",
    "plan": "up --dry-run",
    **{verb: verb for verb in ("down", "run", "exec", "build", "pull", "stop", "start", "restart")},
    **{f"service {verb}": verb for verb in ("exec", "stop", "start", "restart")},
    "suspend": "pause",
    "resume": "unpause",
}


def admit(lab: LocatedLab, command: str) -> None:
    """Check that a command may run in an attached folder, and refresh the attachment if needed.

    Raises UsageError FG0971 for a command that may not.
    """
    if command in _WITHOUT_LOOKUP:
        return
    if command in _WITH_LOOKUP or command.startswith("fault "):
        from forge.app.attach.lookup import refresh

        refresh(lab)
        return
    attachment = lab.required_attachment()
    instead = ""
    if command in _COMPOSE_VERBS and not attachment.is_cluster:
        instead = f"`{attachment.runtime} compose {_COMPOSE_VERBS[command]}`"
    raise attachment.refusal(f"run `{command}`", instead)

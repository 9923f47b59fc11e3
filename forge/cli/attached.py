"""Decide which commands work in an attached folder. Any other refuses, and names the user's own tool."""

from __future__ import annotations

from forge.app.lab import Lab

_WITHOUT_LOOKUP = (
    *("attach", "detach", "explain", "ls", "gc", "cache list", "cache prune", "fault list"),
    *("status", "ps"),
    *("config schema",),
)
"""These need no engine, or look the containers up themselves."""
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


def admit(lab: Lab, command: str) -> None:
    """Look an attachment up again before a command uses it. Raises UsageError FG0971 for other commands."""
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

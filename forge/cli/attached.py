"""Decide which commands work in a folder that is attached to a Compose project or kind cluster.

Any other command is refused. For a Compose project, the error suggests the matching `docker compose` command
if there is one.
"""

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
    """Check that a CLI command may run in a folder that is attached to a Compose project or kind cluster.

    For a command that needs them, the attached containers are looked up again. Raises UsageError FG0971 for a
    command that may not run, such as `up`.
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
    raise attachment.rejection(f"run `{command}`", instead)

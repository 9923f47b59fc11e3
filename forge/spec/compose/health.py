"""Translate a Compose `healthcheck` into a service's `healthCheck`, with Docker's default timings."""

import durationpy

from forge.spec.compose.project import Fields, Project

_DEFAULT_MS = 30_000
_DEFAULT_RETRIES = 3
_MAX_RETRIES = 300


def health_check(name: str, project: Project) -> Fields | None:
    """Return a Compose service's `healthCheck` field, or None if it has no check.

    Without a `test`, the image's own HEALTHCHECK is used if the Compose file sets timings for it, or if
    another service waits for this one to be healthy.
    """
    check = project.section("services")[name].get("healthcheck") or {}
    form, *words = check.get("test") or [""]
    if check.get("disable") or form == "NONE":
        return None
    if not check:
        return {"type": "image"} if _is_awaited(name, project) else None
    interval_ms = milliseconds(check.get("interval", "")) or _DEFAULT_MS
    retries = check.get("retries") or _DEFAULT_RETRIES
    # Retries beyond Forge's limit become time in which failures do not count.
    start_ms = milliseconds(check.get("start_period", "")) + max(0, retries - _MAX_RETRIES) * interval_ms
    timings = {
        "interval": duration(interval_ms),
        "timeout": duration(milliseconds(check.get("timeout", "")) or _DEFAULT_MS),
        "retries": min(retries, _MAX_RETRIES),
        "startPeriod": duration(start_ms),
    }
    if not form:
        return {"type": "image", **timings}
    command = ["/bin/sh", "-c", *words] if form == "CMD-SHELL" else words
    return {"type": "exec", "command": command, **timings}


def milliseconds(go_duration: str) -> int:
    """Convert a duration as Go prints it, such as `1m30s`, to milliseconds."""
    return round(abs(durationpy.from_str(go_duration or "0")).total_seconds() * 1000)


def duration(ms: int) -> str:
    return f"{ms}ms" if ms % 1000 else f"{ms // 1000}s"


def _is_awaited(name: str, project: Project) -> bool:
    for other in project.section("services").values():
        dependency = other.get("depends_on", {}).get(name, {})
        if dependency.get("condition") == "service_healthy":
            return True
    return False

"""The /healthz, /livez and /readyz endpoints. Verbose output has one line per check."""

from collections.abc import Mapping

_PARTS = ("ping", "log", "etcd", "poststarthook/crd-informer-synced", "poststarthook/rbac/bootstrap-roles")
CHECKS: dict[str, tuple[str, ...]] = {
    "healthz": _PARTS,
    "livez": _PARTS,
    "readyz": ("ping", "log", "etcd", "informer-sync", *_PARTS[3:], "shutdown"),
}


def render(endpoint: str, part: str, query: Mapping[str, str]) -> str | None:
    """Return the response text of `/healthz`, `/livez` or `/readyz`, or of its single check *part*.

    Every check always passes. Returns None for an unknown check.
    """
    checks = CHECKS[endpoint]
    if part:
        return "ok" if part in checks else None
    excluded = {v for k, v in query.items() if k == "exclude"}
    if "verbose" not in query:
        return "ok"
    lines = [f"[+]{check} excluded: ok" if check in excluded else f"[+]{check} ok" for check in checks]
    unknown = sorted(excluded - set(checks))
    if unknown:
        quoted = ", ".join(f'"{name}"' for name in unknown)
        lines.append(f"warn: some health checks cannot be excluded: no matches for {quoted}")
    return "\n".join([*lines, f"{endpoint} check passed", ""])

"""Warn about host names and listeners that the embedded runtime cannot provide on this machine."""

from collections.abc import Iterator

from forge.embedded.process.kernel.socket_calls import why_unsupported
from forge.embedded.process.network import machine_resolver
from forge.embedded.process.spec import OPT_OUT
from forge.spec.model import Environment
from forge.spec.name_uses import NameUse, name_uses


def network_warnings(spec: Environment) -> Iterator[str]:
    if why_unsupported():
        yield f"{why_unsupported()}, so listeners on 0.0.0.0 cannot share a port; listen on $POD_IP"
    yield from unresolved_names(spec)


def unresolved_names(spec: Environment) -> Iterator[str]:
    for use in name_uses(spec):
        subject = f"the name {use.name!r} will not resolve in {use.user}"
        why = _why_unresolved(use)
        if why:
            yield f"{subject}: {why}; write {_replacement(use)} instead, or use --runtime docker"


def _why_unresolved(use: NameUse) -> str:
    for service in filter(None, (use.client, use.server)):
        if service.network == "host":
            return f"service {service.name} has `network: host`"
    if use.client is not None and str(use.client.env.get(OPT_OUT)) == "1":
        return f"it sets {OPT_OUT}"
    is_own = use.client is not None and use.name == (use.client.hostname or use.client.name)
    return why_unsupported() or machine_resolver.why_bypassed(use.name, is_own_hostname=is_own)


def _replacement(use: NameUse) -> str:
    if use.server is None:
        variable = use.name.partition(".")[0].upper().replace("-", "_")
        return f"$({variable}_SERVICE_HOST)"
    return "localhost" if use.server.network == "host" else f"{{{{ services.{use.server.name}.address }}}}"

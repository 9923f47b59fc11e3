"""Turn the diagnosis of a broken system into a drill's findings. No I/O."""

from collections.abc import Mapping, Sequence

from forge.drill.outcomes import Finding
from forge.fault_run.callers import CallGraph
from forge.fault_run.error_lines import ServiceLog, erring_services, error_lines
from forge.fault_run.health import Ailment
from forge.fault_run.rejections import credentials_note
from forge.fault_run.repair import Diagnosis


def findings_of(
    found: Diagnosis,
    damage: str,
    ailing: Sequence[Ailment],
    logs: Mapping[str, ServiceLog],
    graph: CallGraph,
    remarks: Sequence[str],
) -> list[Finding]:
    """Return a finding for each service that is known to be at fault, or else one that names the suspects.

    Args:
        damage: Why the system did not work when the recovery time ran out.
        ailing, logs: The state of the services at that time, before any restart.
        remarks: Further lines for the last finding.
    """
    credentials = credentials_note(damage, is_cured=found.is_cured)
    notes = [note for note in (found.restart_note, credentials, *remarks) if note]
    if sidecars := graph.with_sidecars(found.restarted)[len(set(found.restarted)) :]:
        notes.append(f"That restarted {', '.join(sidecars)} too, which shares its address.")
    if not found.is_cured:
        notes += [f"{name} is never restarted, because {why}." for name, why in found.off_limits.items()]

    findings = []
    for service in found.exited:
        first = next(one for one in ailing if one.has_exited and graph.service_of(one.name) == service)
        how = "it exited" if first.exit_code is None else f"it exited with {first.exit_code}"
        errors = tuple(error_lines(logs, [first.name], ()))
        findings.append(Finding(service, f"{how}, and nothing restarts it", (), errors))
    if found.culprit:
        errors = _first_errors([found.culprit], ailing, logs, graph)
        symptom = "the system stayed broken once the exited services ran again" if found.exited else damage
        findings.append(Finding(found.culprit, symptom, (), errors))
    if not findings:
        # After a cure, only the restarted services can have been at fault.
        suspects = found.restarted if found.is_cured else found.suspects
        findings.append(Finding("", damage, suspects, _first_errors(suspects, ailing, logs, graph)))
    last = findings.pop()
    return [*findings, Finding(last.service, last.symptom, last.suspects, last.errors, tuple(notes))]


def _first_errors(
    services: Sequence[str], ailing: Sequence[Ailment], logs: Mapping[str, ServiceLog], graph: CallGraph
) -> tuple[str, ...]:
    """Return the error of one replica of each service. One that keeps crashing shows its last."""
    crashing = {one.name for one in ailing if one.exit_code is not None}
    erring = erring_services(logs)
    lines: list[str] = []
    for service in services:
        replicas = graph.replicas(graph.with_sidecars([service]))
        replicas.sort(key=lambda name: name not in erring)
        for name in replicas[:1]:
            lines += error_lines(logs, crashing & {name}, [name])
    return tuple(lines)

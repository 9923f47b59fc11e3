"""Turn the activity log into the progress of the current run and a timeline."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from forge.app.monitor.views import Item, ItemEvent, ItemHealth, Run, RunningAction, TimelineEntry
from forge.plan.faults.records import Fault
from forge.state.activity import Activity, describe
from forge.state.lock import LockHolder

_CHANGES = 50
_EVENTS = 20


def current_run(log: Sequence[Activity], holder: LockHolder | None) -> Run | None:
    """Return the progress of the command that holds the lab's lock, or None if no command does."""
    if holder is None:
        return None
    run = Run(holder.command.removeprefix("praxis-forge "), holder.since)
    latest: dict[str, Activity] = {}
    for entry in log:
        if entry.type == "begin" and _is_of(holder, entry):
            run, latest = replace(run, command=entry.subject, total=entry.actions), {}
        elif entry.type == "action" and run.total:
            latest[entry.subject] = entry
    stages = [entry.word for entry in latest.values()]
    active = tuple(RunningAction(e.subject, e.text, e.at) for e in latest.values() if e.word == "started")
    return replace(
        run, done=min(run.total, stages.count("done")), failed=stages.count("failed"), active=active
    )


def _is_of(holder: LockHolder | None, entry: Activity) -> bool:
    return holder is not None and entry.at >= holder.since - 0.001  # the log has whole milliseconds


def runs(log: Sequence[Activity], holder: LockHolder | None) -> Iterator[TimelineEntry]:
    """Yield a timeline entry for each command in the activity log, such as `up`, with its first failure.

    A command that was killed is shown as unfinished.
    """
    groups: list[list[Activity]] = []
    for entry in log:
        if entry.type == "begin":
            groups.append([entry])
        elif groups and entry.type in ("action", "end"):
            groups[-1].append(entry)
    for group in groups:
        begin, last = group[0], group[-1]
        if last.type != "end" and _is_of(holder, begin):
            yield TimelineEntry(begin.at, None, ItemHealth.STARTING, begin.subject)
        elif (last.type, last.word) == ("end", "done"):
            size = f"{begin.actions} action{'s' * (begin.actions > 1)}" if begin.actions else ""
            yield TimelineEntry(begin.at, last.at, ItemHealth.HEALTHY, begin.subject, size)
        else:
            outcome = last.word if last.type == "end" else "did not finish"
            causes = (f"{e.subject}: {e.text}" for e in group if (e.type, e.word) == ("action", "failed"))
            cause = next(causes, "").removesuffix(": ")
            yield TimelineEntry(begin.at, last.at, ItemHealth.FAILING, f"{begin.subject} {outcome}", cause)


def faults(log: Sequence[Activity], active: Sequence[Fault]) -> Iterator[TimelineEntry]:
    """Yield a timeline entry for each past and active fault.

    *active* comes from the lab's state and decides which faults still last, since the log may have lost
    lines.
    """
    began: dict[str, TimelineEntry] = {}
    for entry in log:
        if entry.type in ("fault", "restore") and entry.subject in began:
            detail = "restored" if entry.type == "restore" else "replaced"
            yield replace(began.pop(entry.subject), until=entry.at, detail=detail)
        if entry.type == "fault":
            began[entry.subject] = TimelineEntry(
                entry.at, None, ItemHealth.FAULTED, entry.text, item=entry.subject
            )
    for fault in active:
        unlogged = TimelineEntry(fault.at, None, ItemHealth.FAULTED, describe(fault), item=fault.name)
        yield replace(began.pop(fault.name, unlogged), ends_at=fault.until)
    yield from (replace(entry, until=entry.at) for entry in began.values())


class HealthChanges:
    """Records in memory when each item began and stopped failing, while this monitor was watching."""

    def __init__(self) -> None:
        self._failing: dict[str, TimelineEntry] = {}
        self._ended: deque[TimelineEntry] = deque(maxlen=_CHANGES)

    @property
    def entries(self) -> tuple[TimelineEntry, ...]:
        return (*self._ended, *tuple(self._failing.values())[:_CHANGES])

    def observe(self, items: Iterable[Item], now: float) -> None:
        before, failing = self._failing, {}
        for item in (one for one in items if one.health is ItemHealth.FAILING):
            name = item.id.replace("//", "/")  # a cluster-wide object has no namespace
            text = f"{name} failing: {item.summary}"
            failing[item.id] = before.get(
                item.id, TimelineEntry(now, None, item.health, text, item.reason, item.id)
            )
        self._failing = failing
        self._ended.extend(replace(entry, until=now) for name, entry in before.items() if name not in failing)


def _is_network_fault_of(name: str, item_id: str) -> bool:
    """Whether a name is that of a network fault on this item. Such a name is MODE:TARGET[:PEERS]."""
    _, *target_and_peers = name.split(":")
    return bool(target_and_peers) and item_id in (target_and_peers[0], f"service/{target_and_peers[0]}")


def events(
    log: Sequence[Activity], changes: Iterable[TimelineEntry], item_id: str, mask: Callable[[str], str]
) -> tuple[ItemEvent, ...]:
    """Return a service's or link's latest events, newest first: Forge's actions, and observed failures."""
    found = []
    for change in (one for one in changes if one.item == item_id):
        text = "; ".join(filter(None, (change.text, mask(change.detail))))
        found.append(ItemEvent(change.at, text, warning=True))
    for entry in log:
        if _is_network_fault_of(entry.subject, item_id) and entry.type in ("fault", "restore"):
            found.append(ItemEvent(entry.at, entry.text or f"fault {entry.subject} restored"))
        elif entry.subject != item_id or entry.word == "started":
            continue
        elif entry.word == "failed":
            found.append(ItemEvent(entry.at, mask(entry.text) or "failed", warning=True))
        else:
            found.append(ItemEvent(entry.at, f"{entry.text} {entry.word}".strip() or "restored"))
    return tuple(sorted(found, key=lambda event: -event.at)[:_EVENTS])

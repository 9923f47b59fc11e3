"""Build a call graph from a short notation."""

from forge.fault_run.callers import Part, call_graph
from forge.plan.faults.calls import Call, CallActivity, CallSnapshot


def part(name, **fields):
    """A part with an image of its own. `app-1` and `app-2` are replicas of `app`."""
    service = name.rstrip("0123456789").removesuffix("-")
    return Part(name, service, **{"program": service, **fields})


def graph(calls, *special, short=(), unobserved=None):
    """Return the graph of calls such as `web>db`, all to port 80. Those in *short* keep no connection open."""
    pairs = {text: Call(*text.split(">"), 80) for text in calls.split()}
    names = {name for call in pairs.values() for name in (call.caller, call.callee) if "/" not in name}
    parts = {name: part(name) for name in sorted(names)} | {one.name: one for one in special}
    listening = dict.fromkeys(parts, frozenset({80}))

    def look(source_port):
        ports = {call: source_port if text in short else 40000 for text, call in pairs.items()}
        activity = {call: CallActivity(frozenset({port})) for call, port in ports.items()}
        return CallSnapshot(activity, listening, unobserved or {})

    return call_graph(list(parts.values()), look(40001), look(40002))

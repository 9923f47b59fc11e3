"""Seeded histories of a real register, for the linearizability checker's tests and benchmark."""

from random import Random

from forge.api import CompareAndSet, Read, Request, Write


def history(seed, count, *, clients=5, values=None, unknown=0.05, cas=0.0):
    """Each operation takes effect at one moment of its call. values: how many there are; None for all different."""
    random = Random(seed)
    clocks = [0.0] * clients
    calls = []
    for number in range(count):
        client = number % clients
        at = clocks[client] + random.random()
        took_s = random.uniform(0, 3)
        clocks[client] = at + took_s
        is_unknown = random.random() < unknown
        calls.append(
            (at + took_s * random.random() * (4 if is_unknown else 1), at, took_s, is_unknown, number)
        )
    held = None
    requests = []
    for _, at, took_s, is_unknown, number in sorted(calls):
        value = number if values is None else random.randrange(values)
        choice = random.random()
        if choice < cas:
            given = CompareAndSet(
                "x", held if random.random() < 0.7 else random.randrange(values or count), value
            )
        else:
            given = Read("x") if choice < (1 + cas) / 2 else Write("x", value)
        is_refused = isinstance(given, CompareAndSet) and given.expected != held
        error = "timed out" if is_unknown else "returned False" if is_refused else ""
        requests.append(
            Request(at, took_s, error, value=held if isinstance(given, Read) else None, input=given)
        )
        if not isinstance(given, Read) and not is_refused and not (is_unknown and random.random() < 0.5):
            held = value
    return sorted(requests, key=lambda request: request.at)

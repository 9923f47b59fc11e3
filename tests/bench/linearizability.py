"""The linearizability checker on seeded histories of one key, and how its time grows with their length."""

import time
from dataclasses import replace

from forge.api import Read, check_linearizable
from tests.forge.api.register_histories import history

SHAPES = {
    "5 clients, values all different": {},
    "5 clients, 5 values, compare-and-set, 1% unknown": {"values": 5, "cas": 0.3, "unknown": 0.01},
    "100 clients, values all different": {"clients": 100},
}


def timed(requests):
    began = time.process_time()
    finding = check_linearizable(requests)
    return time.process_time() - began, finding


def with_stale_read(requests):
    reads = [
        index for index, request in enumerate(requests) if request.ok and isinstance(request.input, Read)
    ]
    stale = list(requests)
    stale[reads[len(reads) // 2]] = replace(
        requests[reads[len(reads) // 2]], value=requests[reads[len(reads) // 4]].value
    )
    return stale


def main() -> None:
    print("CPU seconds; the goal is a few for 10,000 operations from five clients")
    for name, shape in SHAPES.items():
        short_s, _ = timed(history(1, 1000, **shape))
        requests = history(1, 10_000, **shape)
        long_s, finding = timed(requests)
        print(f"{name}: {long_s:.2f} s, {finding.verdict}, {long_s / short_s:.1f} times that of 1,000")
        if "values" not in shape:
            took_s, finding = timed(with_stale_read(requests))
            print(
                f"  with a stale read: {took_s:.2f} s, {finding.verdict}, shown in {len(finding.requests)} operations"
            )

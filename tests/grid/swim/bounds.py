"""The time that the tests and benchmarks allow for detecting a failure."""

from grid.swim.tuning import Tuning, dissemination_rounds, suspicion_timeout


def detection_bound(members: int, tuning: Tuning) -> float:
    """Return the seconds within which all members learn of a failure.

    Round-robin probing reaches a member within 2n - 1 periods (SWIM 2002, 4.3), and the chance that nobody
    probes it for ten is e**-10. Add the failed period, the suspicion timeout, and dissemination twice, since
    a suspicion that arrives late also expires late.
    """
    first_probe = min(2 * members - 1, 10) + 1
    rounds = first_probe + 2 * dissemination_rounds(members)
    return rounds * tuning.probe_interval_s + suspicion_timeout(members, tuning)

"""Restart policies and exponential back-off. No I/O.

The delay doubles after each short run, up to a cap, and resets after a stable run.
"""

from forge.embedded.process.spec import Backoff, ProcessPhase, ProcessRestartPolicy


def should_restart(policy: ProcessRestartPolicy, exit_code: int) -> bool:
    """Return whether the policy restarts a process after this exit code."""
    match policy:
        case ProcessRestartPolicy.NO:
            return False
        case ProcessRestartPolicy.ON_FAILURE:
            return exit_code != 0
        case ProcessRestartPolicy.ALWAYS | ProcessRestartPolicy.UNLESS_STOPPED:
            return True


def final_phase(exit_code: int) -> ProcessPhase:
    """Return the phase of a process that will not be restarted."""
    return ProcessPhase.COMPLETED if exit_code == 0 else ProcessPhase.FAILED


def count_quick_exits(before: int, ran_s: float, backoff: Backoff) -> int:
    """Update the count of consecutive short runs after a run of *ran_s* seconds."""
    return 0 if ran_s >= backoff.stable_s else before + 1


def delay_s(quick_exits: int, backoff: Backoff) -> float:
    """Return the restart delay in seconds after *quick_exits* consecutive short runs."""
    doublings = min(max(quick_exits - 1, 0), 32)  # 2**32 exceeds any cap
    return float(min(backoff.first_s * 2**doublings, backoff.cap_s))

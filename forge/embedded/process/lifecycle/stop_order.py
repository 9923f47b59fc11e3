"""Decide when each process of a stopping service gets the stop signal. No I/O.

Celery, gunicorn and PostgreSQL end their own children, and lose work if someone else does. A wrapper such as
`npm start` or `redis-server >>log` may end without passing the signal on. So a process normally gets the
signal once its parent has ended. There are three exceptions.

Below a wrapper that neither ends nor passes the signal on, a process is signalled anyway, at the latest
shortly before SIGKILL. The `tee` of `worker | tee log` waits for the worker, which would otherwise die at its
next line of output. And if a wrapper such as `concurrently` has ended the parent and still runs, it may have
signalled the whole tree. A second signal would end a worker at once, so the process waits until that wrapper
ends or SIGKILL is near.
"""

from enum import Enum, auto

from praxis_frozen import Frozen


class Parent(Enum):
    ENDED = auto()
    ENDED_BELOW_WRAPPER = auto()
    NOT_SIGNALLED = auto()
    SIGNALLED = auto()
    SIGNALLED_SHELL = auto()


class Turn(Enum):
    NOW = auto()
    LAST_CALL = auto()
    """The process gets the stop signal only shortly before the grace period ends in SIGKILL."""
    AFTER_PARENT = auto()
    AFTER_WRITER = auto()


class Member(Frozen):
    """The facts about a process of a stopping service that decide when it gets the stop signal.

    Attributes:
        parent: Whether the process's parent has ended, or else has been signalled.
        is_fork: True if the process still runs its parent's program, as a worker in a pool does.
        has_handler: True if the process has a handler for the stop signal.
        is_in_background: True if a shell started the process with `&`, judged by its stdin being /dev/null.
        is_fed_by_handler: True if its stdin is piped from a process that has a handler for the stop signal.
    """

    parent: Parent
    is_fork: bool = False
    has_handler: bool = False
    is_in_background: bool = False
    is_fed_by_handler: bool = False


def turn_of(member: Member) -> Turn:
    """Decide when a process of a stopping service gets the stop signal.

    That is at once, after its parent or the writer of its input has ended, or shortly before SIGKILL.
    """
    if member.is_fed_by_handler and not member.has_handler:
        return Turn.AFTER_WRITER
    if member.parent is Parent.ENDED:
        return Turn.NOW
    if member.parent is Parent.ENDED_BELOW_WRAPPER:
        return Turn.LAST_CALL
    if member.parent is Parent.SIGNALLED_SHELL:
        # A shell runs its trap only after the command in the foreground, so it cannot pass the signal on.
        if member.has_handler and not member.is_in_background:
            return Turn.NOW
        return Turn.LAST_CALL
    if member.parent is Parent.SIGNALLED and not member.is_fork:
        return Turn.LAST_CALL
    return Turn.AFTER_PARENT

"""A CI log has each result once, and says what a long wait is for."""

import pytest

from forge.notes import WarningNote
from forge.plan.reports.run import VERBOSE_ONLY, ActionEvent, ActionEventType
from forge.plan.values import Key, Verb
from forge.render.progress_log import ProgressLog


def event(happening, text="", key="service/db", verb=Verb.CREATE):
    return ActionEvent(0, Key.parse(key), verb, ActionEventType(happening), text)


def test_a_quick_resource_is_named_once():
    log = ProgressLog()
    shown = [log.add(event(happening), 0) for happening in ("started", "acted", "gate", "done", "done")]
    assert shown == [False, False, False, True, False]
    assert log.long_waits(100) == []


def test_a_long_wait_is_shown_and_seldom_repeated():
    log = ProgressLog()
    waiting = event("gate", "connection refused")
    log.add(waiting, 0)
    assert [log.long_waits(now) for now in (1, 6, 12, 37)] == [[], [waiting], [], [waiting]]


@pytest.mark.parametrize(
    ("key", "verb", "text", "is_shown"),
    [
        ("step/a/b/01-exec", Verb.CREATE, "a script's output", True),
        ("step/a/b/01-helm", Verb.CREATE, WarningNote("the CRDs are not updated"), True),
        ("step/a/b/01-helm", Verb.UPDATE, VERBOSE_ONLY + "NOTES:", False),
        ("cluster/a", Verb.CREATE, "trying again without the cached node image", True),
    ],
)
def test_progress(key, verb, text, is_shown):
    assert ProgressLog().add(event("progress", text, key, verb), 0) is is_shown


def test_a_long_wait_never_shows_a_line_of_a_charts_notes():
    log = ProgressLog()
    waiting = event("progress", "waiting for release web", "step/a/b/01-helm")
    log.add(waiting, 0)
    log.add(event("progress", VERBOSE_ONLY + "  data:", "step/a/b/01-helm"), 1)
    assert log.long_waits(6) == [waiting]

"""The timeline counts failures as the verdict above it does."""

import time
from types import SimpleNamespace

from forge.api import FaultSpan, Request
from forge.api.report.page import render_page
from forge.api.timeline import Timeline


def test_a_request_that_hung_until_the_restore_counts_as_failed():
    began = time.time() - 20

    class Paused(Timeline):
        def faults(self):
            return [FaultSpan("db", "pause db", began + 1, began + 1, began + 10, began + 10)]

        def undisturbed(self):
            return ""

    requests = [Request(began, 0.01), Request(began + 2, 5, "timed out"), Request(began + 6, 4.1)]
    traffic = SimpleNamespace(name="reads", requests=requests, _marks={})
    assert "2 of 3 requests failed" in render_page(
        Paused(None, began, traffic=[traffic]), "test", "", (), str
    )

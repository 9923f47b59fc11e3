"""A sweep tells a port that is never used from one that a fault has closed."""

from types import SimpleNamespace

import pytest

from forge.app.status import status
from forge.fault_run.reset import LabFacts
from forge.fault_run.waits import Judge, Timing
from forge.plan.network.listeners import Listener
from tests.forge.kit.fake_host import FakeHost
from tests.forge.kit.fake_lab import FakeLab, file

ADDRESS = ("127.0.0.1", 80)


@pytest.mark.parametrize(("at_first", "is_damaged"), [([], False), ([Listener(80, ADDRESS, ADDRESS)], True)])
def test_a_service_that_does_not_listen_after_a_fault(tmp_path, monkeypatch, at_first, is_damaged):
    lab = FakeLab(tmp_path)
    lab.write(file("name: a, ports: [{host: 18080, container: 80}]"))
    lab.up()
    api = SimpleNamespace(status=lambda: status(lab.lab, print, lab.request), masker=lambda: str)
    rounds = SimpleNamespace(lab=api, status=api.status, facts=LabFacts())
    judge = Judge(rounds, SimpleNamespace(_sender=None), Timing(1, 1, 1, 1))
    monkeypatch.setattr(FakeHost, "listeners", lambda *_: at_first)
    assert judge.ailments() == []

    judge.has_met_a_fault = True
    monkeypatch.setattr(FakeHost, "listeners", lambda *_: ())
    assert ("does not listen" in str(judge.ailments())) is is_damaged

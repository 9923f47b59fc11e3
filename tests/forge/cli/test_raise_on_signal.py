"""A command that is built on forge.api stops at Ctrl-C, wherever that arrives."""

import signal
import time

import pytest

from forge.cli.signals import SignalInterrupt, raise_on_signal


class InterruptedFinalizer:
    def __del__(self):
        signal.raise_signal(signal.SIGINT)


def finalize_and_sleep():
    InterruptedFinalizer()
    time.sleep(30)


def test_a_signal_during_a_finalizer_is_not_lost():
    with pytest.raises(SignalInterrupt), raise_on_signal(lambda _: None):
        finalize_and_sleep()

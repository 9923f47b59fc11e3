"""Every flag for a time takes units, and a bare number keeps its meaning."""

import pytest
import typer

from edge.keys.key_store import expiry_time
from edge.simulator import settings
from forge.api import parse_bounds
from forge.render.logs import parse_since
from tests.forge.kit.command_tree import COMMANDS


@pytest.mark.parametrize(
    ("command", "flag"),
    [
        ("up", "timeout"),
        ("up", "lock-timeout"),
        ("service stop", "grace"),
        ("fault stop", "grace"),
        ("fault sweep", "hold"),
    ],
)
def test_a_flag_in_seconds(command, flag):
    def parse(text):
        targets = [] if command == "up" else ["web"]
        context = COMMANDS[command].make_context(command, [f"--{flag}={text}", *targets])
        return context.params[flag.replace("-", "_")]

    assert [parse(text) for text in ("90", "1m30s", "1.5m", "90000ms")] == [90] * 4
    for text in ("nan", "-1", "5x"):
        with pytest.raises(typer.BadParameter, match="write"):
            parse(text)


def test_the_other_commands_read_the_same_forms():
    found = settings.parse(["--ttft-ms", "2s", "--itl-ms", "7", "--prefill-us", "1ms"], {})
    assert (found.ttft_ms, found.itl_ms, found.prefill_us) == pytest.approx((2000, 7, 1000))
    assert parse_bounds(["a=500ms", "b=2"]) == {"a": 0.5, "b": 2}
    assert parse_since("1m30s", 100) == 10
    assert expiry_time("1d1.5h", 0) == "1970-01-02T01:30:00Z"

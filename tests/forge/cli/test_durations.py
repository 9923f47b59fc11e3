"""Every flag for a time takes units, and a bare number keeps its meaning."""

import pytest
import typer

from edge.key_store import expiry_time
from edge.simulator import settings
from forge.api import parse_bounds
from forge.render.logs import parse_since
from tests.forge.kit.command_tree import COMMANDS

FLAGS = {flag.opts[-1]: flag for command in COMMANDS.values() for flag in command.params}


@pytest.mark.parametrize("name", ["--timeout", "--lock-timeout", "--grace", "--hold"])
def test_a_flag_in_seconds(name):
    parse = FLAGS[name].type
    assert [parse(text) for text in ("90", "1m30s", "1.5m", "90000ms")] == [90] * 4
    for text in ("nan", "-1", "5x", ""):
        with pytest.raises(typer.BadParameter, match="write"):
            parse(text)


def test_the_other_commands_read_the_same_forms():
    found = settings.parse(["--ttft-ms", "2s", "--itl-ms", "7", "--prefill-us", "1ms"], {})
    assert (found.ttft_ms, found.itl_ms, found.prefill_us) == pytest.approx((2000, 7, 1000))
    assert parse_bounds(["a=500ms", "b=2"]) == {"a": 0.5, "b": 2}
    assert parse_since("1m30s", 100) == 10
    assert expiry_time("1d1.5h", 0) == "1970-01-02T01:30:00Z"

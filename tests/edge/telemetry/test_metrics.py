"""Metric label sets cover every code in the source."""

import re
from pathlib import Path

from edge.telemetry.metrics import REFUSALS, EdgeMetrics

EDGE = Path(__file__).parents[3] / "edge"


def test_every_code_of_a_refusal_has_its_own_series() -> None:
    said = set[str]()
    for file in EDGE.rglob("*.py"):
        said |= set(
            re.findall(r'(?:LocalFault|refuse)\(\s*(?:exchange,\s*)?\d+,\s*"(\w+)"', file.read_text())
        )
    assert len(said) > 20
    assert said <= set(REFUSALS)


def test_an_empty_scrape_is_valid_exposition_text() -> None:
    text = EdgeMetrics().metrics.scrape().decode()
    assert "# TYPE praxis_http_requests_total counter" in text
    assert "praxis_access_log_dropped_total 0.0" in text

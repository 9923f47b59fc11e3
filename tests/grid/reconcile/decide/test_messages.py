"""Every unhealthy condition reason has its own message."""

from collections.abc import Mapping

import pytest

from grid.reconcile.decide.messages import ADMISSION, PROBE_ERRORS, SCRAPE_ERRORS
from grid.reconcile.observed_state import NO_ANSWER, UNTRUSTED, ScrapeReason, TlsResult
from grid.scoring.admission import AdmissionReason

# These mean verified and not probed.
_NOT_UNPROVED = {TlsResult.VERIFIED, TlsResult.TRUST_MATERIAL_MISSING}


@pytest.mark.parametrize(
    ("sentences", "reasons"),
    [
        pytest.param(ADMISSION, set(AdmissionReason), id="admission"),
        pytest.param(SCRAPE_ERRORS, {NO_ANSWER, UNTRUSTED, *ScrapeReason}, id="scrapes"),
        pytest.param(PROBE_ERRORS, set(TlsResult) - _NOT_UNPROVED, id="probes of sites"),
    ],
)
def test_each_reason_has_a_message(sentences: Mapping[str, str], reasons: set[str]) -> None:
    assert sentences.keys() == reasons
    assert len(set(sentences.values())) == len(reasons)

"""Readiness by overlay age, route coverage, certificates and draining."""

import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from edge.admin.certificate_expiry import CertificateExpiry
from edge.admin.readiness import Readiness, RouteHealth, not_ready_reasons
from edge.routing.freshness import Freshness, OverlayAge
from edge.server.runtime_config import RuntimeConfig
from grid.contract.status import Coverage, NotReady
from tests.edge.kit.in_process_gateway import built, write
from tests.kit.overlays import Json, candidate, current, put

OPEN = Coverage(routes=2, open=1, missing=0)
SHUT = Coverage(routes=2, open=0, missing=0)
TEXT = """
listeners:
  - {{name: main, address: "127.0.0.1:0", filter_chains: [main]}}
filter_chains:
  - name: main
    filters:
      - {{filter: json_body_field, field: model, header: X-Model}}
      - filter: grid_route
        overlay_file: grid-config.json
        start_unready: true
        {options}
      - {{filter: load_balancer}}
clusters:
  - {{name: gateway-east, endpoints: ["127.0.0.1:9"]}}
  - {{name: gateway-west, endpoints: ["127.0.0.1:9"]}}
"""
AGE = "overlay_age: {degraded_after_seconds: 10, not_ready_after_seconds: 30}"


def aged(state: OverlayAge, coverage: Coverage = OPEN) -> RouteHealth:
    return RouteHealth(Freshness(state, 1.0, serves=True), coverage)


@pytest.mark.parametrize(
    ("standings", "changes", "reasons"),
    [
        pytest.param([aged(OverlayAge.OK)], {}, (), id="all is well"),
        pytest.param([], {}, (), id="a gateway without routes of a grid"),
        pytest.param([RouteHealth(None, OPEN)], {}, (), id="static candidates"),
        pytest.param([aged(OverlayAge.DEGRADED)], {}, (), id="Edge reports degraded when update age crosses the warning threshold"),
        pytest.param([aged(OverlayAge.NOT_READY)], {}, ("overlay_aged",), id="Edge becomes globally unready after the configured readiness threshold"),
        pytest.param([aged(OverlayAge.EXPIRED)], {}, ("overlay_expired",), id="a hard-expired snapshot"),
        pytest.param([aged(OverlayAge.ABSENT, SHUT)], {}, ("no_overlay",), id="Has it loaded a valid, sufficiently fresh overlay"),
        pytest.param([aged(OverlayAge.OK, SHUT)], {}, ("no_coverage",), id="Is at least one eligible route available"),
        pytest.param([aged(OverlayAge.OK), aged(OverlayAge.OK, SHUT)], {}, ("no_coverage",), id="one of two routes is of no use"),
        pytest.param([aged(OverlayAge.OK)], {"certificates_valid": False}, ("tls_missing",), id="a failed security dependency"),
        pytest.param([aged(OverlayAge.OK)], {"has_read_store": False}, ("store_unread",), id="a new gateway awaits its store"),
        pytest.param([aged(OverlayAge.OK)], {"secrets_present": False}, ("auth_missing",), id="required TLS/auth material"),
        pytest.param([aged(OverlayAge.OK)], {"draining": True}, ("draining",), id="drained by hand"),
        pytest.param([aged(OverlayAge.OK)], {"listening": False}, ("no_listener",), id="nobody listens"),
        pytest.param([aged(OverlayAge.NOT_READY, SHUT)], {"draining": True}, ("overlay_aged", "no_coverage", "draining"), id="every reason at once"),
    ],
)  # fmt: skip
def test_unready_reasons(
    standings: list[RouteHealth], changes: dict[str, bool], reasons: tuple[str, ...]
) -> None:
    facts = {
        "listening": True,
        "draining": False,
        "certificates_valid": True,
        "secrets_present": True,
        "has_read_store": True,
        **changes,
    }
    assert not_ready_reasons(standings, **facts) == reasons


@dataclass
class Server:
    config: RuntimeConfig | None
    draining: bool = False
    listeners: Mapping[str, int] = field(default_factory=lambda: {"main": 0})

    def lacks_shared_state(self):
        return False

    def connections(self) -> Mapping[str, int]:
        return self.listeners


class Lab:
    """A gateway with an overlay and a controllable time."""

    def __init__(self, folder: Path, options: str, candidates: list[Json] | None) -> None:
        if candidates is not None:
            put(folder / "grid-config.json", current(candidates, valid_s=600))
        self.server = Server(built(write(folder, TEXT.format(options=options))))
        self.after_s = 0.0
        self.readiness = Readiness(self.server, lambda: time.time() + self.after_s)

    def reasons(self, after_s: float = 0.0) -> tuple[NotReady, ...]:
        self.after_s = after_s
        return self.readiness.reasons()


def test_an_overlay_ages_until_the_gateway_is_withdrawn(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "edge.readiness")
    lab = Lab(tmp_path, AGE, [candidate("east")])
    found = []
    for after_s in (0, 12, 40, 700):
        found.append(lab.reasons(after_s))
        lab.readiness.log_changes()
    assert found == [(), (), ("overlay_aged",), ("overlay_expired",)]
    said = [(record.message, record.levelname) for record in caplog.records]
    assert said == [
        ("overlay age", "WARNING"),
        ("not ready", "WARNING"),
        ("overlay age", "WARNING"),
        ("not ready", "WARNING"),
        ("overlay age", "WARNING"),
    ]


@pytest.mark.parametrize(
    ("options", "candidates", "reasons"),
    [
        pytest.param("", [candidate("east", admission_state="none"), candidate("west", rank=1)], (), id="one provider's failure"),
        pytest.param("", [candidate("east", admission_state="none")], ("no_coverage",), id="all providers' failure"),
        pytest.param("", [candidate("east", admission_state="existing_only")], ("no_coverage",), id="only for those bound already"),
        pytest.param("", [candidate("north")], ("no_coverage",), id="only by a cluster that is not configured"),
        pytest.param("required_models: [shared-model]", [candidate("east")], (), id="the required model is open"),
        pytest.param("required_models: [shared-model, other]", [candidate("east")], ("no_coverage",), id="a required model is absent"),
        pytest.param("", None, ("no_overlay",), id="no overlay yet"),
    ],
)  # fmt: skip
def test_routes(
    tmp_path: Path, options: str, candidates: list[Json] | None, reasons: tuple[str, ...]
) -> None:
    assert Lab(tmp_path, options, candidates).reasons() == reasons


def test_certificates_expire_without_a_reload(tmp_path: Path) -> None:
    lab = Lab(tmp_path, "", [candidate("east")])
    lab.readiness.certificates = CertificateExpiry(((time.time() + 100,),))
    assert lab.reasons() == ()
    assert lab.reasons(101) == ("tls_missing",)


def test_before_it_serves_it_is_not_ready(tmp_path: Path) -> None:
    lab = Lab(tmp_path, "", [candidate("east")])
    lab.server.listeners = {}
    assert lab.reasons() == ("no_listener",)
    lab.server.config = None
    assert lab.reasons() == ("no_listener",)

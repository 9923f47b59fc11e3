"""Converting services to process specs and back."""

from dataclasses import replace
from typing import Any

import pytest

from forge.embedded.process.spec import (
    BindMount,
    Conduct,
    PortForward,
    ProcessPhase,
    ProcessRestartPolicy,
    ProcessSpec,
    ProcessStatus,
)
from forge.errors import OperationFailed, UsageError
from forge.host.embedded import processes
from forge.host.embedded.processes import HostSettings
from forge.plan import values
from forge.plan.details import NO_DETAIL, reported
from forge.plan.resources import Mount, NetworkMode, PortBinding, RestartPolicy, Secret, ServiceResource
from forge.plan.values import Key, Observed, Owner

WEB = Key("service", "web")
OWNER = Owner("lab", "eid")
WILDCARD = ("127.0.0.1", "10.0.0.5")
PLACE = HostSettings(
    {"PATH": "/bin", "COLOUR": "base"},
    "/lab/.forge/runtime",
    7,
    lambda b: WILDCARD if b == "0.0.0.0" else (b,),
)


def service(**fields: Any) -> ServiceResource:
    plain = ServiceResource(
        "web", "lab-web", "app:dev", process=("serve",), network=NetworkMode.ENVIRONMENT, address="127.77.1.1"
    )
    return replace(plain, **fields)


def spec(**fields: Any) -> ProcessSpec:
    return processes.process_spec(WEB, service(**fields), OWNER, "fp", PLACE)


def test_a_service_becomes_a_process() -> None:
    made = spec(
        args=("--fast",),
        env={"COLOUR": Secret("green")},
        mounts=(Mount("/src", "/etc/app", read_only=True, create=True),),
        restart=RestartPolicy.ON_FAILURE,
        inherit_host_group=True,
    )
    assert made.name == "web"
    assert made.argv == ("serve", "--fast")
    assert made.root == "/lab/.forge/runtime/web/root"
    assert made.env == {"PATH": "/bin", "COLOUR": "green", "POD_IP": "127.77.1.1"}
    assert made.mounts == (BindMount("/src", "/etc/app", create=True),)
    assert made.restart is ProcessRestartPolicy.ON_FAILURE
    assert made.groups == (7,)
    assert made.labels == {
        "hostname": "web",
        "aliases": "",
        "kind": "service",
        "container": "lab-web",
        "environment": "lab",
        "owner": "eid",
        "fingerprint": "fp",
        "published": "",
        **Conduct().labels(),
    }


def test_an_empty_process_runs_the_args_as_they_are() -> None:
    assert spec(process=(), args=("python", "-V")).argv == ("python", "-V")


def test_an_image_without_a_process_is_refused_with_a_hint() -> None:
    with pytest.raises(OperationFailed) as failure:
        spec(process=None)
    assert failure.value.code == "FG0501"
    assert "app:dev" in failure.value.what
    assert "spec.images" in failure.value.hint


def test_the_file_may_set_its_own_address_variable() -> None:
    assert spec(env={"POD_IP": Secret("0.0.0.0")}).env["POD_IP"] == "0.0.0.0"


@pytest.mark.parametrize(
    ("network", "address", "expected"),
    [
        pytest.param(NetworkMode.ENVIRONMENT, "127.77.1.1", "127.77.1.1", id="its own on the lab network"),
        pytest.param(NetworkMode.NONE, "127.77.1.1", "127.77.1.1", id="its own without a lab network"),
        pytest.param(NetworkMode.HOST, "127.77.1.1", "127.0.0.1", id="loopback on the host's network"),
        pytest.param(NetworkMode.HOST, None, "127.0.0.1", id="loopback without one"),
    ],
)
def test_a_service_receives_its_listen_address(
    network: NetworkMode, address: str | None, expected: str
) -> None:
    made = spec(network=network, address=address)
    assert (made.address, made.env["POD_IP"]) == (expected, expected)


@pytest.mark.parametrize(
    ("port", "network", "expected", "said"),
    [
        pytest.param(
            PortBinding("127.0.0.1", 8443, 443),
            NetworkMode.ENVIRONMENT,
            (PortForward(8443, 443, ("127.0.0.1",)),),
            "publishes 127.0.0.1:8443 by relay",
            id="one address is one relay",
        ),
        pytest.param(
            PortBinding("0.0.0.0", 8443, 443),
            NetworkMode.ENVIRONMENT,
            (PortForward(8443, 443, WILDCARD, ("10.0.0.5",)),),
            "publishes 0.0.0.0:8443 by relay",
            id="a wildcard is all addresses, of which only loopback must be there",
        ),
        pytest.param(
            PortBinding("127.77.1.1", 443, 443),
            NetworkMode.ENVIRONMENT,
            (),
            "publishes 127.77.1.1:443 by binding it",
            id="the very port it listens on needs none",
        ),
        pytest.param(
            PortBinding("127.0.0.1", 443, 443),
            NetworkMode.HOST,
            (),
            "publishes 127.0.0.1:443 by binding it",
            id="nor does one on the host's network",
        ),
        pytest.param(
            PortBinding("0.0.0.0", 443, 443),
            NetworkMode.HOST,
            (PortForward(443, 443, ("10.0.0.5",), ("10.0.0.5",)),),
            "publishes 0.0.0.0:443 by relay",
            id="on the host's network the other addresses do",
        ),
        pytest.param(
            PortBinding("::1", 8443, 443),
            NetworkMode.ENVIRONMENT,
            (PortForward(8443, 443, ("::1",)),),
            "publishes [::1]:8443 by relay",
            id="IPv6",
        ),
    ],
)
def test_ports_become_relays(
    port: PortBinding, network: NetworkMode, expected: tuple[PortForward, ...], said: str
) -> None:
    made = spec(ports=(port,), network=network)
    assert made.publish == expected
    assert made.labels["published"] == said


def test_a_process_status_becomes_an_observed_service() -> None:
    labels = spec(ports=(PortBinding("127.0.0.1", 8443, 443),)).labels
    status = ProcessStatus(
        "web.1",
        "web",
        ProcessPhase.RUNNING,
        labels,
        "127.77.1.1",
        pid=5,
        run=2,
        started_at=1.5,
        restarts=1,
        exit_code=3,
    )
    assert processes.observe_service(status) == Observed(
        WEB,
        OWNER,
        "fp",
        values.Phase.RUNNING,
        id="web.1",
        pid=5,
        started_at=1.5,
        restarts=1,
        exit_code=3,
        address="127.77.1.1",
        detail=reported("publishes 127.0.0.1:8443 by relay"),
    )
    assert processes.observe_service(replace(status, detail="not published")).detail == reported(
        "not published"
    )
    assert processes.observe_service(replace(status, phase=ProcessPhase.STOPPED)).detail == NO_DETAIL


@pytest.mark.parametrize("phase", list(ProcessPhase))
def test_every_phase_is_mapped(phase: ProcessPhase) -> None:
    assert processes.observe_service(ProcessStatus("web.1", "web", phase)).phase.value == phase.value


@pytest.mark.parametrize("policy", list(RestartPolicy))
def test_every_restart_policy_is_mapped(policy: RestartPolicy) -> None:
    assert spec(restart=policy).restart.value == policy.value


@pytest.mark.parametrize("name", ["SIGINT", "int", "2"])
def test_a_service_has_its_own_signal_and_grace_period(name) -> None:
    made = spec(flags=(f"--stop-signal={name}", "--stop-timeout=0"))
    assert Conduct.of(made.labels) == Conduct(stop_signal=2, grace_s=0)


@pytest.mark.parametrize("name", ["SIGNOPE", "0", "999", "RTMIN+x"])
def test_an_unknown_signal_is_refused(name) -> None:
    with pytest.raises(UsageError, match="stopSignal"):
        spec(flags=(f"--stop-signal={name}",))

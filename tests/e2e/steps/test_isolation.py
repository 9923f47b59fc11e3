"""Probe results count only together with their positive controls."""

import pytest

from e2e.runner.scenario import CheckFailed, StepSkipped
from e2e.steps.isolation.rules import external_routes, judge_credentials, judge_policies

TIMEOUT = "TimeoutError: timed out"
ISOLATED = {
    "model with the provider token": "200",
    "model without a token": "401",
    "gateway with an untrusted certificate": "403",
    "gateway without a certificate": "SSLError: [SSL: TLSV13_ALERT_CERTIFICATE_REQUIRED]",
    "allowed port": "connected",
    "gateway": "connected",
    "denied port": TIMEOUT,
    "model": TIMEOUT,
}


def test_an_isolated_model_passes():
    assert judge_policies(ISOLATED).seen == TIMEOUT
    assert "401" in judge_credentials(ISOLATED).seen


def test_a_reachable_model_fails_where_policies_are_enforced():
    with pytest.raises(CheckFailed, match="connected to the model server"):
        judge_policies(ISOLATED | {"model": "connected"})


@pytest.mark.parametrize("model", ["connected", TIMEOUT])
def test_the_check_is_skipped_where_policies_are_not_enforced(model):
    with pytest.raises(StepSkipped):
        judge_policies(ISOLATED | {"model": model, "denied port": "connected"})


@pytest.mark.parametrize("control", ["allowed port", "gateway", "model with the provider token"])
def test_a_failed_control_fails_the_check(control):
    with pytest.raises(CheckFailed, match=control):
        judge_policies(ISOLATED | {control: TIMEOUT})


@pytest.mark.parametrize("probe", ["model without a token", "gateway without a certificate"])
@pytest.mark.parametrize("result", ["200", TIMEOUT])
def test_neither_success_nor_a_timeout_is_a_rejection(probe, result):
    with pytest.raises(CheckFailed, match=probe):
        judge_credentials(ISOLATED | {probe: result})


@pytest.mark.parametrize(
    ("pod_spec", "service_spec", "routes"),
    [
        ({}, {}, []),
        ({}, {"type": "NodePort"}, ["NodePort Service s"]),
        ({}, {"type": "NodePort", "selector": {"app": "other"}}, []),
        ({}, {"externalIPs": ["192.0.2.1"]}, ["ClusterIP Service s"]),
        ({"hostNetwork": True}, {}, ["hostNetwork"]),
        ({"containers": [{"ports": [{"hostPort": 80}]}]}, {}, ["hostPort 80"]),
    ],
)
def test_external_routes(pod_spec, service_spec, routes):
    pod = {"metadata": {"labels": {"app": "sim", "hash": "1"}}, "spec": {"containers": [{}], **pod_spec}}
    spec = {"type": "ClusterIP", "selector": {"app": "sim"}, **service_spec}
    assert external_routes([pod], [{"metadata": {"name": "s"}, "spec": spec}]) == routes

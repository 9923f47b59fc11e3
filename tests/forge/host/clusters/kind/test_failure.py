"""The cause of a failed creation, in the shapes that kind's output has."""

import pytest

from forge.host.clusters.kind.failure import creation_error
from forge.host.command import CommandResult

FAILED = 'ERROR: failed to init node: command "docker exec a kubeadm init" failed with error: exit status 1'
LOG = 'I0101 10:00:00.000001     131 round_trippers.go:632] "Response" err="connection refused"'
FRAMES = (
    "k8s.io/cmd/kubeadm/app.Run",
    "\tk8s.io/cmd/kubeadm/app/kubeadm.go:47",
    "runtime.goexit",
    "\tasm_amd64.s:17",
)
KUBEADM = (" ✗ Starting control-plane", FAILED, f"Command Output: {LOG}", *[LOG] * 300)
KUBELET = "the kubelet is not healthy: dial tcp 127.0.0.1:10248: connect: connection refused"
DAEMON = "Cannot connect to the Docker daemon at unix:///x"


@pytest.mark.parametrize(
    ("lines", "why", "is_transient"),
    [
        pytest.param((), "kind exited with 1", False, id="silent"),
        pytest.param(("a", "only this"), "only this", False, id="its last line"),
        pytest.param(("a", "ERROR: failed to x: y"), "failed to x: y", False, id="its own error"),
        pytest.param(
            ("ERROR: yaml: unmarshal errors:", "  line 3: field nods not found"),
            "yaml: unmarshal errors: line 3: field nods not found",
            False,
            id="its own error in two lines",
        ),
        pytest.param(
            (FAILED, "Command Output: 5d1c", "docker: port is already allocated", "Run 'docker run --help' for more"),
            "failed to init node: docker: port is already allocated",
            False,
            id="the engine's error",
        ),
        pytest.param(
            (*KUBEADM, KUBELET, *FRAMES * 30, "error execution phase wait-control-plane", *FRAMES * 30),
            f"failed to init node: {KUBELET}",
            False,
            id="the innermost error, above the stack traces",
        ),
        pytest.param(
            (*KUBEADM, "\t[ERROR Mem]: too little", "\t[ERROR NumCPU]: too few", "[preflight] If you know", *FRAMES),
            "failed to init node: [ERROR Mem]: too little; [ERROR NumCPU]: too few",
            False,
            id="failed checks",
        ),
        pytest.param(
            (*KUBEADM, "error: networking.dnsDomain: Invalid value", "no stack trace"),
            "failed to init node: networking.dnsDomain: Invalid value",
            False,
            id="kubeadm 1.34 refuses its configuration",
        ),
        pytest.param(
            (FAILED, f"Command Output: {DAEMON}"), f"failed to init node: {DAEMON}", True, id="the engine restarts"
        ),
    ],
)  # fmt: skip
def test_a_failure_gives_the_cause_and_keeps_the_whole_output(lines, why, is_transient):
    failed = creation_error("east", CommandResult(("kind", "create", "a b"), 1, lines))
    assert (failed.code, failed.why, failed.is_transient, failed.changed) == (
        "FG0702",
        why,
        is_transient,
        False,
    )
    assert failed.detail[0] == "$ kind create 'a b'"
    assert not {LOG, *map(str.strip, FRAMES)} & set(failed.detail)
    assert failed.log[1].splitlines()[1:] == list(lines)

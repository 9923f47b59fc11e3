"""Contexts are unique, and each file of `kubeconfigs` can be written."""

import pytest

from tests.forge.spec.reading import problems

SECRET = "  inputs: [{name: S, default: x, secret: true}]\n"


@pytest.mark.parametrize(
    ("clusters", "message"),
    [
        ("{name: a, context: x}, {name: b, context: y}", ""),
        ("{name: a, context: kind-forge-a}", ""),
        ("{name: a, driver: existing, context: x}, {name: b, driver: existing, context: x}", ""),
        ("{name: a, context: x}, {name: b, context: x}", 'the cluster "a" has the context "x" too'),
        ("{name: a, context: kind-forge-b}, {name: b}", 'the cluster "b" has'),
        ("{name: a, context: forge-b}, {name: b}", 'the cluster "b" has'),
        ("{name: a, context: x}, {name: b, driver: existing, context: x}", 'the cluster "b" has'),
        ("{name: a, context: '${env:S}'}", "the input S is secret"),
    ],
)
def test_contexts(clusters, message):
    found = problems(f"{SECRET}  clusters: [{clusters}]\n")
    assert [message in one.message for one in found] == ([True] if message else [])


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ("{path: ~/.kube/a, clusters: [a, old]}, {path: ../../b, clusters: [a], address: node}", ""),
        ("{path: /tmp/a, clusters: [a]}", ""),
        ("{path: k, clusters: [a]}, {path: ./k, clusters: [a]}", "another file at this path"),
        ("{path: .forge/old, clusters: [a]}", "another file at this path"),
        ("{path: build/, clusters: [a]}", "must be the path of a file"),
        ("{path: ~root/k, clusters: [a]}", "only your own home folder"),
        ("{path: k, clusters: [a, a]}", "listed twice"),
        ("{path: k, clusters: [b]}", '"b"'),
        ("{path: k, clusters: [old], address: node}", "no node address"),
        ("{path: '${env:S}', clusters: [a]}", "the input S is secret"),
    ],
)
def test_files(files, message):
    clusters = "  clusters: [{name: a}, {name: old, driver: existing, kubeconfig: .forge/old}]\n"
    found = problems(f"{SECRET}{clusters}  kubeconfigs: [{files}]\n")
    assert [message in one.message for one in found] == ([True] if message else [])

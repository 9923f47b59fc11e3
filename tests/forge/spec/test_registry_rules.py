"""Validation of spec.registry and of an image's `push`, build arguments and live updates."""

import pytest

from tests.forge.spec.reading import HEAD, load_text, problems, told

FAR = "\n  clusters: [{name: far, driver: existing, context: c}]"


@pytest.mark.parametrize(
    ("added", "expected"),
    [
        ("registry: {local: true, port: 5001, caches: [{host: docker.io}, {host: 'localhost:5000'}]}", []),
        ("registry: {caches: [{host: 'https://quay.io'}]}", ["FG0851"]),
        ("registry: {caches: [{host: quay}]}", ["FG0851"]),
        ("registry: {caches: [{host: index.docker.io}]}", ["FG0851"]),
        ("registry: {caches: [{host: ../etc}]}", ["FG0851"]),
        ("registry: {caches: [{host: quay.io}, {host: quay.io}]}", ["FG0851"]),
        ("registry: {caches: [{host: quay.io, username: me}]}", ["FG0851"]),
        ("registry: {port: 5001}", ["FG0851"]),
        ("registry: {local: true}\n  services: [{name: local-registry, image: a}]", ["FG0851"]),
        (
            "registry: {local: true, port: 81}\n  services: [{name: a, image: a, ports: ['81:80']}]",
            ["FG0851"],
        ),
        ("images: [{name: a, load: all, push: docker.io/me/a}]" + FAR, []),
        ("images: [{name: a, load: all, push: me/a}]" + FAR, ["FG0850"]),
        ("images: [{name: a, load: all, push: 'x.test/a@sha256:ab'}]" + FAR, ["FG0850"]),
        ("images: [{name: a, push: x.test/a}]" + FAR, ["warning"]),
    ],
)
def test_problems(added, expected):
    assert [line.split()[0] for line in told(f"  {added}\n")] == expected


@pytest.mark.parametrize("login", ["url: 'https://me:hunter2@quay.io'", "password: hunter2"])
def test_a_refused_login_is_not_quoted(login):
    (problem,) = problems(f"  registry: {{caches: [{{host: quay.io, {login}}}]}}\n")
    assert problem.code == "FG0851"
    assert "hunter2" not in repr(problem)


def test_a_build_argument_may_look_like_a_number():
    images = "  images:\n  - name: a\n    build:\n      context: .\n      args:\n        A: 1.10\n        B: ${env:B}\n"
    loaded = load_text(HEAD + "  inputs: [{name: B, default: '0'}]\n" + images)
    assert loaded.environment.spec.images[0].build.args == {"A": "1.10", "B": "0"}


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ("source: ., target: /app, restart: [service/web, 'deployment/api-*']", []),
        ("source: ../src, target: /app", ["FG0857"]),
        ("source: /src, target: /app", ["FG0857"]),
        ("source: src, target: /app/..", ["FG0857"]),
        ("source: src, target: /app, restart: [web]", ["FG0857"]),
        ("source: src, target: /app, restart: [pod/web]", ["FG0857"]),
    ],
)
def test_live_update_rules(rule, expected):
    added = f"  images: [{{name: a, build: {{context: ., liveUpdate: [{{{rule}}}]}}}}]\n"
    assert [line.split()[0] for line in told(added)] == expected

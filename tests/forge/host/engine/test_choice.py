"""Which setting names the Docker engine."""

import pytest

from forge.host.engine.choice import chosen_by


@pytest.mark.parametrize(
    ("environ", "config", "expected"),
    [
        pytest.param({"CONTAINER_HOST": "unix:///stale"}, "{}", "", id="Podman's variable does not count"),
        pytest.param({"DOCKER_HOST": "unix:///mine"}, "{}", "DOCKER_HOST", id="the variable"),
        pytest.param({}, '{"currentContext": "vm"}', "the Docker context vm", id="the current context"),
        pytest.param({"DOCKER_CONTEXT": "default"}, '{"currentContext": "vm"}', "", id="back to the default"),
        pytest.param({}, "[", "", id="a broken file"),
    ],
)
def test_chosen_by(tmp_path, environ, config, expected):
    (tmp_path / "config.json").write_text(config)
    assert chosen_by(environ | {"DOCKER_CONFIG": str(tmp_path)}) == expected

"""containerd's configuration gets a directory for hosts.toml files."""

import tomllib

import pytest

from forge.host.images.mirrors import with_hosts_directory

CRI, IMAGES = "io.containerd.grpc.v1.cri", "io.containerd.cri.v1.images"
TABLE = f'[plugins."{CRI}".registry'


@pytest.mark.parametrize(
    ("config", "plugin"),
    [
        pytest.param(f'version = 2\n[plugins."{CRI}"]\nsandbox_image = "pause"', CRI, id="no table"),
        pytest.param(f'  {TABLE}]\n    {TABLE}.configs."x".auth]\nusername = "me"\n', CRI, id="a login"),
        pytest.param(
            f"version = 3\n[plugins.'{IMAGES}'.registry]\nconfig_path = ''\n", IMAGES, id="version 3"
        ),
    ],
)
def test_only_the_directory_is_added(config, plugin):
    directory, edited = with_hosts_directory(config)
    expected = tomllib.loads(config)
    expected["plugins"][plugin].setdefault("registry", {})["config_path"] = "/etc/containerd/certs.d"
    assert tomllib.loads(edited) == expected
    assert with_hosts_directory(edited) == (directory, edited)


def test_the_nodes_own_directory_is_used():
    config = f'{TABLE}]\nconfig_path = "/mine:/etc/docker/certs.d"'
    assert with_hosts_directory(config) == ("/mine", config)


@pytest.mark.parametrize("table", ['mirrors."docker.io"]\nendpoint = []', 'configs."x".tls]\nca_file = "a"'])
def test_settings_that_would_stop_containerd_are_refused(table):
    with pytest.raises(ValueError, match="rule out"):
        with_hosts_directory(f"{TABLE}.{table}")

"""Image names, ids and snapshotters on KIND nodes."""

import pytest

from forge.host.images import kind_nodes
from forge.spec.images import qualify


@pytest.mark.parametrize(
    ("reference", "expected"),
    [
        pytest.param("app", "docker.io/library/app:latest", id="a bare name"),
        pytest.param("app:1", "docker.io/library/app:1", id="a name and a tag"),
        pytest.param("team/app:1", "docker.io/team/app:1", id="a folder is no registry"),
        pytest.param("registry.test/app", "registry.test/app:latest", id="a registry and no tag"),
        pytest.param("localhost/app:1", "localhost/app:1", id="localhost is a registry"),
        pytest.param("registry:5000/app", "registry:5000/app:latest", id="a port is no tag"),
        pytest.param("x.test/app@sha256:ab", "x.test/app@sha256:ab", id="by digest"),
        pytest.param("docker.io/app", "docker.io/library/app:latest", id="the default registry by name"),
        pytest.param("index.docker.io/app:1", "docker.io/library/app:1", id="its old name"),
        pytest.param("docker.io/team/app", "docker.io/team/app:latest", id="a folder there"),
        pytest.param("app@sha256:ab", "docker.io/library/app@sha256:ab", id="a bare name by digest"),
        pytest.param("x.test:1/app:2@sha256:ab", "x.test:1/app@sha256:ab", id="a digest hides the tag"),
    ],
)
def test_a_reference_is_qualified(reference: str, expected: str) -> None:
    assert qualify(reference) == qualify(expected) == expected


@pytest.mark.parametrize(
    ("configuration", "expected"),
    [
        pytest.param("", "overlayfs", id="nothing"),
        pytest.param("no = [toml", "overlayfs", id="no TOML"),
        pytest.param(
            '[plugins."io.containerd.grpc.v1.cri".containerd]\nsnapshotter = "fuse-overlayfs"',
            "fuse-overlayfs",
            id="version 2",
        ),
        pytest.param(
            '[plugins."io.containerd.cri.v1.images"]\nsnapshotter = "native"', "native", id="version 3"
        ),
    ],
)
def test_the_snapshotter(configuration: str, expected: str) -> None:
    assert kind_nodes.parse_snapshotter(configuration) == expected


@pytest.mark.parametrize(
    ("held", "expected"),
    [
        pytest.param([{"docker.io/library/app:1": "a"}] * 2, "a", id="alike"),
        pytest.param([{"docker.io/library/app:1": "a"}, {}], None, id="missing on one"),
        pytest.param(
            [{"docker.io/library/app:1": "a"}, {"docker.io/library/app:1": "b"}], None, id="another on one"
        ),
    ],
)
def test_a_common_image_id_requires_all_nodes_to_agree(
    held: list[dict[str, str]], expected: str | None
) -> None:
    assert kind_nodes.common_id(held, "app:1") == expected


def test_an_import_gives_a_tagged_image_no_further_name():
    flags = [word for word in kind_nodes.import_command("app:dev") if word.startswith("--")]
    assert flags == ["--namespace=k8s.io", "--snapshotter=overlayfs"]

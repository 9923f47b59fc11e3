"""Splitting image references and summing pull progress."""

import threading

import pytest

from forge.errors import OperationFailed
from forge.host.engine import Engine
from forge.host.images.pull import PullProgress, ensure_image, split_reference
from forge.plan.resources import ImageResource


@pytest.mark.parametrize(
    ("reference", "name", "tag"),
    [
        ("nginx", "nginx", "latest"),
        ("nginx:1.27", "nginx", "1.27"),
        ("localhost:5000/web", "localhost:5000/web", "latest"),
        ("localhost:5000/web:dev", "localhost:5000/web", "dev"),
        ("web@sha256:abc", "web", "sha256:abc"),
    ],
)
def test_a_reference_has_a_name_and_a_tag(reference: str, name: str, tag: str) -> None:
    assert split_reference(reference) == (name, tag)


def layer(name: str, status: str, current: int = 0, total: int = 0) -> dict[str, object]:
    return {"id": name, "status": status, "progressDetail": {"current": current, "total": total}}


def test_progress_sums_the_layers_without_repeats() -> None:
    said: list[str] = []
    progress = PullProgress(said.append)
    for event in [
        {"status": "Pulling from web", "id": "latest"},
        layer("a", "Pulling fs layer"),
        layer("a", "Downloading", 1_000_000, 10_000_000),
        layer("a", "Downloading", 1_000_001, 10_000_000),
        layer("b", "Downloading", 2_000_000, 30_000_000),
        layer("a", "Download complete"),
        layer("b", "Downloading", 3_000_000, 30_000_000),
        layer("b", "Extracting", 1, 30_000_000),
    ]:
        progress.update(event)
    assert said == ["pulling, 1 of 10 MB", "pulling, 3 of 40 MB", "pulling, 13 of 40 MB"]


def test_podman_is_given_a_qualified_name(tmp_path, monkeypatch) -> None:
    (tmp_path / "podman").touch(mode=0o755)
    (tmp_path / "podman").write_text('#!/bin/sh\n[ "$1" != pull ] || { echo "$@" >&2; exit 1; }')
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(OperationFailed, match=r"pull --quiet -- docker.io/library/app:1$"):
        ensure_image(Engine("podman"), ImageResource("app:1"), print, threading.Event())

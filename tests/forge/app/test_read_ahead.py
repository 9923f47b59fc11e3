"""Compose starts before a command's imports, and its answer counts only for the same inputs."""

import os

import pytest

from forge.app.lab import LabOptions, find
from forge.app.read_ahead import read_compose_ahead
from forge.spec.problems import ConfigErrors
from tests.kit.eventually import eventually

_LAB = "apiVersion: forge.praxis.dev/v1alpha1\nkind: Environment\nmetadata: {name: lab}\nspec: {}\ninclude: "
_PROJECT = '{"name": "shop", "services": {"web": {"image": "%s"}}}'


@pytest.fixture
def lab(tmp_path, monkeypatch):
    (tmp_path / "docker").write_text("#!/bin/sh\ncat compose.yaml; echo run >> runs\n")
    (tmp_path / "docker").chmod(0o755)
    (tmp_path / "compose.yaml").write_text(_PROJECT % "web:1")
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    return find(LabOptions(config=tmp_path))


@pytest.mark.parametrize("include", ["[compose.yaml]", "[{path: compose.yaml, profiles: debug}]"])
@pytest.mark.parametrize(("image", "runs"), [("web:1", 1), ("web:2", 2)])
def test_compose_runs_again_only_after_an_edit(lab, include, image, runs):
    lab.config.write_text(_LAB + include)
    read_compose_ahead(lab)
    eventually((lab.root / "runs").exists)
    (lab.root / "compose.yaml").write_text(_PROJECT % image)
    assert lab.load().environment.spec.services[0].image == image
    assert (lab.root / "runs").read_text().count("run") == runs


@pytest.mark.parametrize(
    "include",
    ["[", "3", "[missing.yaml]", "[../compose.yaml]", "[forge.yaml]", "[{}]", '["\\0"]', "\0", "*a"],
)
def test_a_mistake_is_left_to_the_load(lab, include):
    lab.config.write_text(_LAB + include)
    read_compose_ahead(lab)
    with pytest.raises(ConfigErrors):
        lab.load()

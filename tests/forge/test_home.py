"""A user without a home folder, as in a container that runs with an arbitrary UID."""

import os
import pwd

import pytest

from forge.errors import OperationFailed
from forge.host.embedded.subnet_claims import registry_dir
from forge.host.kube import kubeconfig_links
from forge.state.lock import host_directory
from tests.forge.app.edited_lab import PROJECT, Project


def lose_home(monkeypatch):
    monkeypatch.delenv("HOME", raising=False)
    monkeypatch.setattr(pwd, "getpwuid", {}.__getitem__)


@pytest.mark.usefixtures("brief_uptime", "no_fsync")
def test_edits_are_found(tmp_path, monkeypatch):
    project = Project.made_in(tmp_path, monkeypatch)
    lose_home(monkeypatch)
    project.start(web=PROJECT)
    project.edit("app/web.py")
    assert project.test() == "service restart web"


@pytest.mark.parametrize("find", [host_directory, lambda: registry_dir(os.environ)])
def test_shared_state_needs_only_xdg_state_home(tmp_path, monkeypatch, find):
    lose_home(monkeypatch)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path))
    assert find().is_relative_to(tmp_path)
    monkeypatch.delenv("XDG_STATE_HOME")
    with pytest.raises(OperationFailed) as refused:
        find()
    assert "set HOME or XDG_STATE_HOME" in refused.value.hint


def test_only_a_kubeconfig_link_in_the_home_folder_needs_one(tmp_path, monkeypatch):
    lose_home(monkeypatch)
    assert kubeconfig_links.obstacle(tmp_path / "link", tmp_path / "target") is None
    with pytest.raises(OperationFailed, match="no home folder for ~/lab"):
        kubeconfig_links.locate("~/lab", tmp_path, tmp_path)

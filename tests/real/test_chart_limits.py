"""The configuration that the chart gives an edge, on a volume that outlasts its pod."""

import os

import pytest

from edge.config.limits import Limits, Setting
from edge.config.load import load_partial
from edge.filters.secret_reader import SecretReader
from edge.keys.shared_limits import Author, SharedLimits
from edge.limits.documents import Document, Known
from edge.server.shared_state import read_standing, shared_key_file
from tests.grid.kit.chart_sites import admin, render

pytestmark = pytest.mark.apiserver  # for helm

PEER = Document("peer", 1, "elsewhere", Limits({"usd_per_month": Setting(20)}))


def test_a_charts_edge_inherits_limits_and_keeps_its_id_in_a_new_pod(tmp_path, monkeypatch):
    admin(tmp_path, "init east")
    store = {"url": "redis://redis", "keys_secret_file": "/etc/praxis/credentials/store/keys.secret"}
    values = {
        "persistence": {"enabled": True},
        "config": {"store": store},
        "routing": {"default_regions": ["eu"]},
    }
    text = render(tmp_path, "east", {"edge": values})["ConfigMap", "edge"]["data"]["praxis.yaml"]
    volume, file = tmp_path / "volume", tmp_path / "praxis.yaml"
    volume.mkdir()
    for pod, stored in (("first", [PEER]), ("second", [])):
        # The kubelet mounts a ConfigMap's file as a link into a folder with a new name.
        (tmp_path / pod).mkdir()
        (tmp_path / pod / file.name).write_text(text.replace("/var/lib/praxis", str(volume)))
        file.unlink(missing_ok=True)
        file.symlink_to(tmp_path / pod / file.name)
        monkeypatch.setattr("socket.gethostname", lambda pod=pod: pod)
        loaded = load_partial(file, {**os.environ, "POD_IP": "127.0.0.1", "ADMIN_IP": "127.0.0.1"})
        keys_file = shared_key_file(loaded)
        published = read_standing(loaded, keys_file, SecretReader(), Known()).published
        SharedLimits(volume / "api-keys.json", Author(file, loaded.document.text, published)).merge(stored)
        standing = read_standing(loaded, keys_file, SecretReader(), Known())
        assert set(standing.listeners) == {"edge", "loopback"}
        assert all(limits == PEER.limits for limits in standing.listeners.values())
        assert len(standing.known.documents) == 2

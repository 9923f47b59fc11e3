"""A load waits for a node whose crictl lists an import late."""

import json
import threading
from types import SimpleNamespace

import pytest

from forge.errors import OperationFailed
from forge.host.images import image_list

NAME = "docker.io/library/app:1"
NODE = SimpleNamespace(id="node", name="shop-a-control-plane")


class LaggingNode:
    """An engine with one node. Its store holds *stored*, and crictl answers with each of *listed* in turn."""

    def __init__(self, stored, listed):
        self.listed = listed
        self.content = {
            "index": {"manifests": [{"digest": "other-platform"}, {"digest": "manifest"}]},
            "manifest": {"config": {"digest": stored}},
        }

    def exec(self, _node, argv):
        if argv[0] == "crictl":
            image = self.listed.pop(0) if len(self.listed) > 1 else self.listed[0]
            out = json.dumps({"images": [{"id": image, "repoTags": [NAME]}] if image else []})
        elif argv[-1] == "ls":
            out = f"REF TYPE DIGEST\n{NAME} application/vnd.oci.image.index.v1+json index"
        else:
            out = json.dumps(self.content[argv[-1]]) if argv[-1] in self.content else ""
        return SimpleNamespace(code=0, out=out, text=out)


def settle(node, before):
    images = {NAME: before} if before else {}
    return image_list.settled(node, NODE, "app:1", images, dict(images), threading.Event())[NAME]


@pytest.fixture(autouse=True)
def no_pause(monkeypatch):
    monkeypatch.setattr(image_list, "_POLL_S", 0.0)


@pytest.mark.parametrize("before", [None, "old"])
def test_the_new_id_is_awaited(before):
    assert settle(LaggingNode("new", [before, before, "new"]), before) == "new"


def test_an_import_of_the_same_image_needs_no_wait():
    assert settle(LaggingNode("same", ["never asked"]), "same") == "same"


@pytest.mark.parametrize(("before", "why"), [(None, "does not list it"), ("old", "the previous image")])
def test_a_list_that_never_follows_is_an_error(monkeypatch, before, why):
    monkeypatch.setattr(image_list, "_CATCH_UP_S", 0.0)
    with pytest.raises(OperationFailed) as failed:
        settle(LaggingNode("new", [before]), before)
    assert failed.value.code == "FG0713"
    assert why in failed.value.why

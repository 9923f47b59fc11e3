"""The Node object's labels, capacity and condition order."""

from forge.embedded.node.kubelet import node_status

MACHINE = node_status.read("MemTotal:  2048 kB\nMemFree: 1 kB\n", 10 * 1024 * 1024, 4, "boot", "id")


def test_node_capacity() -> None:
    assert node_status.capacity(MACHINE) == {
        "cpu": "4",
        "memory": "2048Ki",
        "ephemeral-storage": "10240Ki",
        "pods": "250",
    }


def test_ready_is_the_last_condition_and_node_info_names_forge() -> None:
    status = node_status.status("lab", "127.1.0.1", MACHINE, 6443, {}, "2026-06-01T12:00:00Z")
    assert status["conditions"][-1]["type"] == "Ready"
    assert status["conditions"][-1]["status"] == "True"
    assert status["nodeInfo"]["kubeletVersion"].endswith("+forge")
    assert "no isolation" in status["nodeInfo"]["osImage"]
    node = node_status.node("lab", "127.1.0.1", "127.1.0.0/16", MACHINE)
    assert node["metadata"]["labels"][node_status.EMBEDDED] == "true"


def test_conditions_keep_the_time_of_their_last_change() -> None:
    first = node_status.status("lab", "127.1.0.1", MACHINE, 6443, {}, "2026-06-01T12:00:00Z")
    again = node_status.status("lab", "127.1.0.1", MACHINE, 6443, first, "2026-06-01T13:00:00Z")
    ready = again["conditions"][-1]
    assert (ready["lastTransitionTime"], ready["lastHeartbeatTime"]) == (
        "2026-06-01T12:00:00Z",
        "2026-06-01T13:00:00Z",
    )

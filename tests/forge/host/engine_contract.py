"""Tests that Docker and Podman must both pass, beyond the Host contract. Needs an `engine` fixture."""

import hashlib
import json
import random
import threading
from dataclasses import replace

import pytest

from forge.errors import OperationFailed
from forge.host.images.build import build_image
from forge.plan.resources import BuildRecipe, ImageResource, Mount, NetworkResource, PortBinding, Secret
from forge.plan.values import Key, Owner, Phase
from forge.render.details import detail_text
from tests.forge.host.docker_lab import IMAGE, attached
from tests.forge.kit.host_contract import (
    FINGERPRINT,
    NETWORK,
    WEB,
    Lab,
    MakeService,
    Programs,
    RealHostContract,
)
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, python_tree


class EngineContract(RealHostContract):
    @pytest.fixture
    def lab_network(self, lab: Lab, network: NetworkResource) -> NetworkResource:
        lab.host.create_network(NETWORK, network, lab.owner, FINGERPRINT)
        return network

    def test_volumes_survive_a_service_and_are_found_by_label(self, lab, engine, make_service, program):
        tag = "praxis.test/volume:dev"
        if engine.image_id(tag) is None:
            import_tree(engine, tag, python_tree(), "VOLUME /data")
        named, name = Key("volume", "files"), f"{lab.owner.environment}_files"
        lab.host.ensure_volume(named, name, lab.owner)
        script = "echo x >>/data/f; echo x >>/files/f; echo $(cat /data/f /files/f)"
        web = make_service(
            "web", ("sh", "-c", script), image=tag, mounts=(Mount(name, "/files", volume=True),)
        )
        for expected in ("x x", "x x x x"):
            seen = lab.create(web)
            lab.says(seen, expected)
            lab.host.remove_service(seen, 0.2)
        volumes = lab.host.observe(lab.owner, {})
        assert volumes.keys() == {named, Key("volume", "web/data")}
        for volume in [*volumes.values()] * 2:
            lab.host.remove_volume(volume)
        assert not lab.host.observe(lab.owner, {named: name})

    def test_creating_a_network_is_idempotent(self, lab: Lab, lab_network: NetworkResource) -> None:
        there = lab.host.observe(lab.owner, {})[NETWORK].id
        assert lab.host.create_network(NETWORK, lab_network, lab.owner, FINGERPRINT) == there
        other = lab.host.create_network(NETWORK, lab_network, lab.owner, "f" * 32)
        assert other != there
        assert lab.host.observe(lab.owner, {})[NETWORK].id == other

    def test_a_service_keeps_its_address_on_a_network_with_ipv6(
        self, lab, engine, network, make_service, program
    ):
        lab.host.create_network(NETWORK, replace(network, ipv6=True), lab.owner, FINGERPRINT)
        place = attached(network, 7)
        web = lab.create(make_service("web", program.stay(), **place))
        assert web.address == place["address"]
        assert engine.container(web.id).networks[network.name].global_ipv6_address.startswith("fd")

    def test_a_taken_subnet_names_its_holder(
        self, lab: Lab, lab_network: NetworkResource, other_owner: Owner
    ) -> None:
        with pytest.raises(OperationFailed) as failed:
            lab.host.create_network(NETWORK, replace(lab_network, name="x-net"), other_owner, FINGERPRINT)
        assert failed.value.code == "FG0305"
        assert f"network '{lab_network.name}' of environment '{lab.owner.environment}'" in failed.value.why

    def test_a_network_with_endpoints_of_ours_is_removed(
        self, lab: Lab, lab_network: NetworkResource, make_service: MakeService, program: Programs
    ) -> None:
        lab.create(make_service("web", program.stay(), **attached(lab_network, 7)))
        lab.host.remove_network(lab.host.observe(lab.owner, {})[NETWORK])
        assert list(lab.host.observe(lab.owner, {})) == [WEB]

    def test_a_stopped_service_whose_network_is_gone_is_broken(
        self, lab: Lab, lab_network: NetworkResource, make_service: MakeService, program: Programs
    ) -> None:
        web = make_service("web", program.stay(), **attached(lab_network, 7))
        seen = lab.create(web)
        lab.says(seen, "ready")
        lab.host.stop_service(seen)
        lab.host.remove_network(lab.host.observe(lab.owner, {})[NETWORK])
        seen = lab.host.observe(lab.owner, {})[WEB]
        assert (seen.phase, detail_text(seen.detail)) == (Phase.BROKEN, "its network is gone")

    def test_a_port_held_by_a_container_names_it(
        self, lab: Lab, make_service: MakeService, program: Programs, free_port: int
    ) -> None:
        ports = (PortBinding("127.0.0.1", free_port, 8080),)
        lab.create(make_service("one", program.stay(), ports=ports))
        with pytest.raises(OperationFailed) as failed:
            lab.create(make_service("two", program.stay(), ports=ports))
        assert failed.value.code == "FG0312"
        assert failed.value.why == (
            f"port {free_port} of 127.0.0.1 is held by container {lab.owner.environment}-one"
        )
        assert list(lab.host.observe(lab.owner, {})) == [Key("service", "one")]

    def test_an_address_that_is_taken_names_its_holder(
        self, lab: Lab, lab_network: NetworkResource, make_service: MakeService, program: Programs
    ) -> None:
        place = attached(lab_network, 7)
        lab.create(make_service("one", program.stay(), **place))
        with pytest.raises(OperationFailed, match=f"taken by container {lab.owner.environment}-one"):
            lab.create(make_service("two", program.stay(), **place))
        assert list(lab.host.observe(lab.owner, {NETWORK: "no-such"})) == [NETWORK, Key("service", "one")]

    def test_a_service_without_its_image_is_refused(
        self, lab: Lab, make_service: MakeService, program: Programs
    ) -> None:
        with pytest.raises(OperationFailed, match=r"image 'praxis.test/no-such:1' is missing"):
            lab.create(make_service("web", program.stay(), image="praxis.test/no-such:1"))

    def test_a_long_line_is_one_line(self, lab: Lab, make_service: MakeService) -> None:
        script = "print('x' * 50_000, flush=True); import time; time.sleep(600)"
        seen = lab.create(make_service("web", ("python3", "-c", script)))
        eventually(lambda: [len(text) for text in lab.texts(seen)], lambda sizes: sizes == [50_000])
        lab.host.remove_service(seen, 0.2)

    def test_a_follower_with_a_tail_begins_at_the_tail(
        self, lab: Lab, make_service: MakeService, program: Programs
    ) -> None:
        web = make_service("web", program.say("one", "two"))
        seen = lab.create(web)
        lab.says(seen, "ready")
        lines: list[str] = []
        cancel = threading.Event()
        follower = threading.Thread(
            target=lambda: lines.extend(
                line.text for line in lab.host.logs(seen, tail=1, follow=True, cancel=cancel)
            )
        )
        follower.start()
        eventually(lambda: lines == ["ready"])
        lab.host.stop_service(seen)
        lab.host.start_service(lab.look(web), web)
        eventually(lambda: len(lines), lambda count: count >= 4)
        cancel.set()
        follower.join(30)
        assert lines == ["ready", "one", "two", "ready"]

    def test_awkward_values_and_paths_arrive_unchanged(self, lab, engine, make_service, program, tmp_path):
        values = {"PEM": "a\nb\n", "CR": "a\r", "EMPTY": "", "ODD": ' "#a=$b\\ ü ', "LONG": "x" * 70_000}
        values |= {"HOME": str(tmp_path), "DOCKER_HOST": f"unix://{tmp_path}/none"}
        source = tmp_path / 'a,b: "c"=d'
        source.write_text("mounted")
        env = {name: Secret(value) for name, value in values.items()}
        web = lab.create(make_service("web", program.stay(), env=env, mounts=(Mount(str(source), "/a,b"),)))
        script = "import json, os; print(json.dumps([dict(os.environ), open('/a,b').read()]))"
        environ, content = json.loads(engine.exec(web.id, ("python3", "-c", script)).out)
        assert ({name: environ[name] for name in values}, content) == (values, "mounted")

    def test_services_resolve_each_other(self, lab, engine, lab_network, make_service, program):
        web = lab.create(make_service("web", program.stay(), **attached(lab_network, 7)))
        other = lab.create(make_service("other", program.stay(), **attached(lab_network, 8)))
        script = "import socket; print(socket.gethostbyname('web'))"
        assert engine.exec(other.id, ("python3", "-c", script)).out.strip() == web.address

    def test_exec_streams_a_file_to_stdin(self, lab, engine, make_service, program, tmp_path):
        web = lab.create(make_service("web", program.stay()))
        digest = (
            "python3",
            "-c",
            "import hashlib, sys; print(hashlib.sha256(sys.stdin.buffer.read()).hexdigest())",
        )
        with (tmp_path / "data").open("w+b", buffering=0) as file:
            for data in (b"", random.Random(0).randbytes(9_000_001)):
                file.write(data)
                assert engine.exec(web.id, digest, stdin=file).out.strip() == hashlib.sha256(data).hexdigest()
            assert engine.exec(web.id, ("sh", "-c", "exit 7"), stdin=file).code not in (0, None)
            cancel = threading.Event()
            cancel.set()
            assert engine.exec(web.id, ("sleep", "600"), stdin=file, cancel=cancel).code is None

    def test_a_built_image_runs(self, lab, engine, make_service, tmp_path):
        (tmp_path / "Containerfile").write_text(f"FROM {IMAGE}\nARG WORD\nRUN echo $WORD >/word\n")
        recipe, steps = BuildRecipe(str(tmp_path), args={"WORD": Secret("built")}), []
        image_id = build_image(
            engine, ImageResource("app:dev", build=recipe), steps.append, threading.Event()
        )
        assert "step 2/3: ARG WORD" in steps
        web = lab.create(make_service("web", ("cat", "/word"), image="app:dev"))
        assert web.image_id == image_id
        lab.says(web, "built")

"""A service's data survives everything but `down`, through the real command on both runtimes."""

import itertools
import json
import secrets
import shutil

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.released_forge import run_released
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, python_tree

pytestmark = pytest.mark.slow

IMAGE = "praxis.test/volume:dev"
APPEND = 'echo $LOG >>$DIR/rows; echo rows: $(cat $DIR/rows); trap "exit 0" TERM; sleep 600 & wait'
NAMED = [{"name": "rows", "target": "/data"}]


class Lab(ForkedForge):
    """A service that appends $LOG to /data/rows on each start, and prints all rows."""

    def write(self, log, keep=None, spec=None, **fields):
        db = {"name": "db", "image": IMAGE, "args": ["sh", "-c", APPEND], "env": {"LOG": log, "DIR": "/data"}}
        volumes = {} if keep is None else {"volumes": [{"name": "rows", "keep": keep}]}
        document = {
            "apiVersion": "forge.praxis.dev/v1alpha1",
            "kind": "Environment",
            "metadata": {"name": self.folder.name},
            "spec": {
                "runtime": {},
                "images": [{"name": IMAGE, "process": []}],
                "services": [db | ({"volumes": NAMED} if volumes else {}) | fields],
            }
            | volumes
            | (spec or {}),
        }
        (self.folder / "forge.yaml").write_text(json.dumps(document))

    def rows(self, *arguments):
        self("up", *arguments)
        log = eventually(lambda: self("service", "logs", "db").stdout, lambda text: "rows:" in text)
        return log.rpartition("rows:")[2].split()

    def losses(self):
        lines = self("down", "--dry-run").stdout.splitlines()
        lost = [line.split()[1] for line in lines if "deletes its data" in line]
        changes = self.data("down", "--dry-run")["plan"]["changes"]
        assert ["{kind}/{name}".format(**each) for each in changes if each.get("dataLoss")] == lost
        return lost


@pytest.fixture
def lab(request, tmp_path):
    env = {"FORGE_RUNTIME": request.param, "XDG_STATE_HOME": str(tmp_path / "xdg")}
    engine = request.getfixturevalue("docker") if request.param == "docker" else None
    if engine:
        if engine.image_id(IMAGE) is None:
            import_tree(engine, IMAGE, python_tree(), "VOLUME /data")
        env["DOCKER_HOST"] = f"unix://{engine.socket_path}"
    before = engine and set(engine.run("volume", "ls", "-q").split())
    lab = Lab(tmp_path / f"v{secrets.token_hex(4)}", env)
    lab.folder.mkdir()
    yield lab
    lab("down")
    assert not (lab.folder / ".forge").exists()
    assert before == (engine and set(engine.run("volume", "ls", "-q").split()))


DOCKER = pytest.param("docker", marks=pytest.mark.docker)
on_docker = pytest.mark.parametrize("lab", [DOCKER], indirect=True)
on_both = pytest.mark.parametrize("lab", ["embedded", DOCKER], indirect=True)


@on_docker
def test_an_images_volume_survives_every_replacement_until_down(lab, docker):
    lab.write("a")
    assert lab.rows() == ["a"]
    lab.write("b", network="environment")
    assert [change["dataLoss"] for change in lab.data("plan")["changes"]] == [None, None]
    assert lab.rows() == ["a", "b"]
    assert lab.rows("--replace", "service/db") == ["a", "b", "b"]
    lab.write("renamed", name="store")
    assert "under another name it starts without the data at /data, which stays in" in lab("plan").stdout
    lab.write("broken", args=["no-such-program"])
    assert "FG0313" in lab("up", check=None).stderr
    lab.write("gone", spec={"services": []})
    lab("up")
    lab("status")
    lab.write("c")
    assert lab.rows() == ["a", "b", "b", "c"]
    docker.run("rm", "--force", "--volumes", f"{lab.folder.name}-db")
    (lab.folder / ".forge/state.json").unlink()
    assert lab.rows() == ["a", "b", "b", "c", "c"]
    lab.write("d", keep=False)
    assert "the data now at /data is not copied" in lab("plan").stdout
    assert lab.rows() == ["d"]
    lab.write("e")
    assert f"stays in volume {lab.folder.name}_rows" in lab("plan").stdout
    assert lab.losses() == ["volume/db/data", "volume/rows"]


@on_docker
@pytest.mark.parametrize("version", ["0.1.0", pytest.param("0.2.0", marks=pytest.mark.long)])
def test_a_released_container_keeps_its_anonymous_volume(lab, version):
    lab.write("a")
    run_released(lab, version, "up")
    assert lab.rows() == ["a"]
    assert lab.losses() == ["volume/db/data"]
    lab.write("removed, but never created again", args=["no-such-program"])
    assert "FG0313" in lab("up", check=None).stderr
    lab.write("b")
    assert lab.rows() == ["a", "b"]
    lab.write("c")
    assert lab.rows() == ["a", "b", "c"]


@on_docker
def test_gc_deletes_an_images_volume_and_no_named_one(lab, docker):
    lab.write("a", keep=False, volumes=[{"name": "rows", "target": "/other"}])
    lab("up")
    shutil.rmtree(lab.folder / ".forge")
    lab("gc")
    docker.run("volume", "rm", f"{lab.folder.name}_rows")  # the fixture checks that nothing else is left


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_a_named_volume_survives_a_kill_at_any_point(lab):
    lab.write("first", keep=False)
    lab.rows()
    for point in itertools.count(1):
        lab.write(str(point), keep=False)
        if not lab.killed_at(point, "up"):
            break
    assert point > 3
    rows = lab.rows()
    assert (rows[0], rows[-1]) == ("first", str(point))


@pytest.mark.parametrize("lab", [pytest.param("embedded", marks=pytest.mark.long), DOCKER], indirect=True)
def test_a_named_volume_outlives_down_only_if_kept(lab):
    lab.write("a", keep=False)
    assert lab.rows() == ["a"]
    assert lab.losses() == ["volume/rows"]
    lab.write("b", keep=True)  # counts even without an `up`
    assert "keeping volume/rows" in lab("down").stderr
    assert "reuses its data" in lab("plan").stdout
    assert lab.rows() == ["a", "b"]
    (lab.folder / "forge.yaml").unlink()
    lab("down")
    lab.write("c", keep=True)
    assert lab.rows() == ["a", "b", "c"]
    lab.write("c", keep=False)
    assert lab.rows() == ["a", "b", "c"]
    lab("down")
    assert lab.rows() == ["c"]


@on_docker
@pytest.mark.parametrize("version", [None, pytest.param("0.3.0", marks=pytest.mark.long)])
def test_a_kept_volume_keeps_what_the_image_declares_below_it(lab, docker, version):
    image = "praxis.test/nested:dev"
    if docker.image_id(image) is None:
        import_tree(docker, image, python_tree(), "VOLUME /srv/data")
    nested = {"image": image, "env": {"LOG": "a", "DIR": "/srv/data"}, "volumes": ["rows:/srv"]}
    lab.write("a", keep=True, **nested)
    if version:
        run_released(lab, version, "up")
    assert lab.rows() == ["a"]
    assert lab.losses() == []
    lab("down")
    assert lab.rows() == ["a", "a"]
    (lab.folder / "srv").mkdir()
    lab.write("a", keep=False, **nested | {"name": "other", "volumes": ["./srv:/srv"]})
    lab("up")
    eventually((lab.folder / "srv/data/rows").exists)


@pytest.mark.long
@on_docker
def test_a_volume_that_is_mounted_again_shows_what_the_image_declares_below_it(lab, docker):
    image = "praxis.test/nested:dev"
    if docker.image_id(image) is None:
        import_tree(docker, image, python_tree(), "VOLUME /srv/data")

    def write(log, volumes, keep=True):
        lab.write(log, keep=keep, image=image, env={"LOG": log, "DIR": "/srv/data"}, volumes=volumes)

    write("a", ["rows:/srv"])
    assert lab.rows() == ["a"]
    write("meanwhile", [])
    assert lab.rows() == ["meanwhile"]
    write("b", ["rows:/srv"])
    assert lab.rows() == ["a", "b"]
    assert lab.losses() == ["volume/db/srv/data"]
    lab("down")
    write("c", ["rows:/srv"])
    assert lab.rows() == ["a", "b", "c"]
    write("c", ["rows:/srv"], keep=False)
    lab("up")


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_a_mount_inside_a_kept_volume_costs_it_no_data(lab):
    (lab.folder / "conf").mkdir()
    lab.write("a", keep=True, volumes=["rows:/data", "./conf:/data/etc/conf"])
    assert lab.rows() == ["a"]
    assert [change["dataLoss"] for change in lab.data("down", "--dry-run")["plan"]["changes"]] == [None] * 2
    lab("down")
    lab.write("b", keep=False, volumes=["rows:/data"])
    assert lab.rows() == ["a", "b"]


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_a_volume_with_a_mount_inside_is_whole_after_a_stop_and_after_a_move(lab):
    (lab.folder / "conf").mkdir()
    lab.write("a", keep=True, volumes=["rows:/data", "./conf:/data/conf"])
    assert lab.rows() == ["a"]
    lab.folder = lab.folder.rename(lab.folder.with_name(f"{lab.folder.name}-moved"))
    lab("down")
    rows = lab.folder / ".forge/volumes/rows/rows"
    assert rows.read_text() == "a\n"
    rows.unlink()
    lab.write("b", keep=False, volumes=["rows:/data", "./conf:/data/conf"])
    assert lab.rows() == ["b"]
    lab("stop")
    assert rows.read_text() == "b\n"


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_a_later_edit_of_a_mounted_file_outlasts_down(lab):
    for name in ("site", "conf"):
        (lab.folder / name).mkdir()
    lab.write("a", volumes=["./site:/data", "./conf:/data/conf"])
    assert lab.rows() == ["a"]
    (lab.folder / "site/rows").write_text("mine")
    lab("down")
    assert (lab.folder / "site/rows").read_text() == "mine"


@on_docker
def test_only_up_replaces_a_service_with_files_of_its_own(lab):
    lab.write("a", env={"LOG": "a", "DIR": "."})
    lab.rows()
    lab.write("b", env={"LOG": "b", "DIR": "/tmp"}, args=["sleep", "600"])
    assert "deletes what it wrote outside its volumes: /rows" in lab("plan").stdout
    assert "FG0874" in lab("service", "restart", "db", check=2).stderr
    assert lab("service", "exec", "db", "--", "cat", "rows").stdout == "a\n"
    lab("fault", "kill", "db")
    (lab.folder / "forge.yaml").write_text("typo: [")
    lab("fault", "restore", "--all")
    eventually(lambda: lab("service", "exec", "db", "--", "cat", "rows").stdout == "a\na\n")


@pytest.mark.long
@on_docker
def test_the_fields_that_compose_files_need(lab, docker, tmp_path):
    image, outside = "praxis.test/checked:dev", tmp_path / "outside"
    if docker.image_id(image) is None:
        import_tree(docker, image, python_tree(), "HEALTHCHECK --interval=1h CMD cat /outside/ready")
    outside.mkdir()
    fields = {"workingDir": "/outside", "shmSize": "128m", "volumes": [f"{outside}:/outside"]}
    args = ["sh", "-c", 'cat /proc/mounts >ready; trap "exit 0" TERM; sleep 600 & wait']
    lab.write(
        "a", image=image, args=args, healthCheck={"type": "image"}, ports=["127.0.0.1::80-81"], **fields
    )
    lab("up")
    assert "size=131072k" in (outside / "ready").read_text()
    assert len(docker.container(f"{lab.folder.name}-db").ports) == 2
    (outside / "ready").unlink()
    lab("status", check=6)
    lab.write("b", healthCheck={"type": "image", "interval": "50ms"})
    assert "the image has no HEALTHCHECK" in lab("up", check=6).stderr


@pytest.mark.parametrize("lab", ["embedded"], indirect=True)
def test_an_embedded_service_starts_in_its_working_directory(lab):
    lab.write("a", keep=False, workingDir="/data/new", env={"LOG": "a", "DIR": "."})
    assert lab.rows() == ["a"]
    assert (lab.folder / ".forge/volumes/rows/new/rows").exists()

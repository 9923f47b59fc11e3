"""`fault power-loss`, `fault disk-full` and a volume's `size`, on real disks of each runtime."""

import os
import secrets
import subprocess
from pathlib import Path

import pytest

from tests.forge.kit.disks import needs_loop_devices, require_ext4, writeback_witness
from tests.forge.kit.forked_forge import ForkedForge, UserForge
from tests.forge.kit.user_pytest import run_pytest
from tests.kit.eventually import eventually
from tests.kit.images import import_tree, python_image, python_tree
from tests.kit.podman_engine import podman  # noqa: F401 - a fixture

pytestmark = pytest.mark.slow

LAB = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: NAME}
spec:
  runtime: {}
  images: [{name: "localhost/python:disks", process: []}]
  volumes:
    - {name: data, size: 32m}
    - {name: plain}
  services:
    - name: a
      <<: &service
        image: localhost/python:disks
        args: [python3, /app/server.py, /data/crash]
        restart: "no"
        volumes: ["./app:/app:ro", {name: data, target: /data}]
    - {name: b, <<: *service, autoStart: false}
    - {name: unsized, <<: *service, autoStart: false, volumes: ["./app:/app:ro", {name: plain, target: /data}]}
    - {name: bare, <<: *service, autoStart: false, volumes: ["./app:/app:ro", "./app:/data"]}
"""
SERVER = """
import os, signal, sys, time
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
while not os.path.exists(sys.argv[1]):
    time.sleep(0.05)
os.unlink(sys.argv[1])
sys.exit(1)
"""
WRITE_SYNCED = "f = os.open('synced', os.O_CREAT | os.O_WRONLY); os.write(f, b'old'); os.fsync(f)"
GROW = "open('more', 'ab', 0).write(bytes(4096))"

ON_EMBEDDED = pytest.param("embedded", marks=[pytest.mark.slow, needs_loop_devices])
ON_ENGINES_LONG = [
    pytest.param(name, marks=[pytest.mark.docker, pytest.mark.long, needs_loop_devices])
    for name in ("docker", "podman")
]
everywhere = pytest.mark.parametrize("forge", [ON_EMBEDDED, *ON_ENGINES_LONG], indirect=True)


@pytest.fixture
def forge(request, tmp_path):
    """A lab that is not up yet. Docker and `rootless` are used by a user other than root."""
    runtime = request.param.replace("rootless", "embedded")
    name = f"disks{secrets.token_hex(4)}"
    folder = tmp_path / name
    (folder / "app").mkdir(parents=True)
    (folder / "app/server.py").write_text(SERVER)
    (folder / "forge.yaml").write_text(LAB.replace("NAME", name))
    env = {"FORGE_RUNTIME": runtime, "XDG_STATE_HOME": str(tmp_path / "xdg")}
    if runtime != "embedded":
        engine = request.getfixturevalue(runtime)
        python_image(engine, "localhost/python:disks")
        env |= engine.environ()
    as_user = request.param in ("docker", "rootless") and os.geteuid() == 0
    forge = (UserForge if as_user else ForkedForge)(folder, env, timeout_s=180)
    yield forge
    forge("down", "-v")
    assert not (folder / ".forge/volumes").exists()
    if runtime != "embedded":
        assert name not in engine.run("volume", "ls")


def run(forge, code, service="a", check=0):
    """Run Python in the service's data directory, and return what it printed."""
    program = f"import os; os.chdir('/data'); {code}"
    done = forge("service", "exec", service, "--", "python3", "-c", program, check=check)
    return (done.stderr if check else done.stdout).strip()


def edit(forge, old, new):
    config = forge.folder / "forge.yaml"
    assert old in config.read_text()
    config.write_text(config.read_text().replace(old, new, 1))


def faults(forge):
    return {fault["name"]: fault["how"] for fault in forge.data("fault", "list")["faults"]}


def attached_images():
    """Map each loop device's number to the inode of its file."""
    listed = subprocess.check_output(["losetup", "-nO", "NAME,BACK-INO"], text=True)
    return {Path(name).stat().st_rdev: inode for name, inode in map(str.split, listed.splitlines())}


@pytest.mark.parametrize("forge", [ON_EMBEDDED, *ON_ENGINES_LONG], indirect=True)
def test_a_power_loss_keeps_exactly_what_was_synced(forge, tmp_path):
    forge("up")
    unsynced = "os.pwrite(f, b'new', 0); os.rename('synced', 'renamed'); open('other', 'wb', 0).write(b'x')"
    for trial in range(5):
        with writeback_witness(tmp_path / f"witness{trial}") as was_written_back:
            run(forge, f"{WRITE_SYNCED}; {unsynced}")
            assert "warning" not in forge("fault", "power-loss", "a", "--whole-disk").stderr
            assert faults(forge) == {"service/a": "power-loss"}
            forge("fault", "restore", "a")
            left = run(forge, "print({name: open(name).read() for name in os.listdir()})")
            if left == "{'synced': 'old'}":
                return
            assert "old" in left or "new" in left, f"the synced file is lost: {left}"
            assert was_written_back(), f"unsynced writes survived: {left}"
        run(forge, "[os.unlink(name) for name in os.listdir()]")
    pytest.fail("the machine wrote its caches back before every power loss")


@pytest.mark.long
@everywhere
def test_services_that_share_a_volume_lose_power_and_space_together(forge):
    forge("up")
    forge("service", "start", "b")
    assert "service/b also mounts it" in forge("fault", "power-loss", "a", check=2).stderr
    assert faults(forge) == {}
    forge("fault", "disk-full", "a", "b")
    forge("fault", "power-loss", "a", "b")
    forge("fault", "restore", "service/a", "service/b")
    forge("fault", "restore", "disk-full:a")
    assert "No space left" in run(forge, GROW, "b", check=1)
    forge("fault", "disk-full", "a")
    forge("fault", "restore", "--all")
    run(forge, GROW)


@pytest.mark.parametrize("forge", ON_ENGINES_LONG, indirect=True)
def test_the_engine_would_not_prune_the_image_of_a_disk_in_use(forge, request):
    forge("up")
    engine = request.getfixturevalue(forge.environ["FORGE_RUNTIME"])
    assert f"{forge.folder.name}_data.disk" in engine.run("volume", "ls", "--filter=dangling=false")
    assert forge.data("plan")["changes"] == []


@pytest.mark.long
@everywhere
def test_a_restore_frees_the_disk_and_starts_a_service_that_died_of_it(forge):
    forge("up")
    forge("fault", "disk-full", "a")
    assert faults(forge) == {"disk-full:a": "disk-full"}
    assert "No space left" in run(forge, GROW, check=1)
    assert "disk-full:a" in forge("status").stdout
    run(forge, "open('crash', 'w')", check=None)
    eventually(lambda: forge("status", check=None).returncode, bool)
    forge("fault", "restore", "a")
    assert run(forge, f"{GROW}; print(os.listdir())") == "['more']"


@pytest.mark.long
@everywhere
def test_a_kept_disk_is_released_by_down_and_comes_back_whole_and_not_full(forge):
    edit(forge, "size: 32m", "size: 32m, keep: true")
    forge("up")
    device = int(run(forge, f"{WRITE_SYNCED}; print(os.stat('.').st_dev)"))
    image = attached_images()[device]
    forge("fault", "disk-full", "a")
    forge("down")
    eventually(attached_images, lambda images: image not in images.values())
    forge("up")
    assert run(forge, f"{GROW}; print(open('synced').read())") == "old"
    forge("fault", "power-loss", "a")
    edit(forge, ", keep: true", "")
    forge("up")


@everywhere
def test_adding_changing_or_removing_a_size_is_refused_and_the_data_stays(forge):
    forge("up")
    run(forge, WRITE_SYNCED)
    for old, new in (("32m", "64m"), ("data, size: 32m}", "data}"), ("plain}", "plain, size: 16m}")):
        edit(forge, old, new)
        assert "FG0842" in forge("up", check=2).stderr
        edit(forge, new, old)
    forge("status")
    assert run(forge, "print(open('synced').read())") == "old"


@pytest.mark.long
@everywhere
def test_a_fault_that_would_do_nothing_is_refused(forge):
    forge("up")
    for name in ("unsized", "bare"):
        forge("service", "start", name)
    assert "it mounts no named volume" in forge("fault", "power-loss", "a", "bare", check=2).stderr
    assert "none of its volumes has a size" in forge("fault", "disk-full", "unsized", check=2).stderr
    assert "only services" in forge("fault", "power-loss", "east/deploy/db", check=2).stderr
    if forge.env["FORGE_RUNTIME"] != "embedded":
        assert "volume/plain has no size" in forge("fault", "power-loss", "unsized", check=2).stderr
    assert faults(forge) == {}
    forge("fault", "kill", "a")
    assert "stopped by `fault kill`" in forge("fault", "power-loss", "a", check=2).stderr


@pytest.mark.parametrize("forge", [ON_EMBEDDED, ON_ENGINES_LONG[0]], indirect=True)
def test_a_volume_that_another_mount_hides_in_part_is_refused(forge, request):
    if forge.env["FORGE_RUNTIME"] == "embedded":
        edit(forge, "{name: data, target: /data}", '{name: data, target: /data}, "./app:/data/app:ro"')
    else:
        import_tree(
            request.getfixturevalue("docker"), "localhost/python:disks", python_tree(), "VOLUME /data/db"
        )
    forge("up")
    assert "no other mount below it" in forge("fault", "power-loss", "a", check=2).stderr


@pytest.mark.parametrize("forge", [ON_EMBEDDED], indirect=True)
@pytest.mark.long
def test_a_disk_that_was_left_shut_down_or_unmounted_is_mounted_again(forge):
    forge("up")
    run(forge, WRITE_SYNCED)
    folder = forge.folder / ".forge/volumes/data"
    with (folder / "synced").open():
        assert "busy" in forge("fault", "power-loss", "a", check=1).stderr
    forge("fault", "restore", "a")
    assert run(forge, "print(open('synced').read())") == "old"
    forge("fault", "disk-full", "a")
    forge("stop")
    subprocess.run(["umount", folder], check=True)  # as a reboot does
    forge("start")
    assert run(forge, f"{GROW}; print(open('synced').read())") == "old"


@pytest.mark.parametrize("forge", ON_ENGINES_LONG, indirect=True)
def test_a_restore_blames_the_disk_while_another_process_holds_it(forge, request):
    forge("up")
    run(forge, WRITE_SYNCED)
    engine = request.getfixturevalue(forge.environ["FORGE_RUNTIME"])
    pid = engine.run("container", "inspect", "--format={{.State.Pid}}", f"{forge.folder.name}-a")
    with Path("/proc", pid, "root/data/synced").open():
        forge("fault", "power-loss", "a")
        refusal = forge("fault", "restore", "a", check=1).stderr
    assert "FG0841" in refusal
    assert "another process still uses it" in refusal
    forge("fault", "restore", "a")
    assert run(forge, f"{GROW}; print(open('synced').read())") == "old"


EVIDENCE_TEST = """
import pytest

@pytest.mark.parametrize("kind", ["disk-full", "power-loss"])
def test_it(lab, kind):
    def survives():
        # As with a real client, calls fail while the service is dead.
        is_served = lambda: kind == "disk-full" or not lab.fault.active()
        with lab.traffic(is_served, rate=5, timeout="60s") as calls:
            with lab.fault.inject(kind, "a"):
                calls.wait(2)
            calls.wait(10)
        calls.assert_no_failures(except_within="100ms", recovers_on_restore=True)

    lab.stop("a")
    lab.start("a")
    with pytest.raises(AssertionError, match="undecided: .* written nothing to volume/data"):
        survives()
    lab.exec("a", "python3", "-c", "import os; os.chdir('/data'); open('row', 'w').write('1')")
    survives()
"""


@pytest.mark.long
@pytest.mark.parametrize("forge", [ON_EMBEDDED], indirect=True)
def test_a_fault_on_a_disk_is_evidence_only_if_the_service_wrote_to_it(forge):
    (forge.folder / "test_it.py").write_text(EVIDENCE_TEST)
    run_pytest(forge)


USERS_TEST = """
from pathlib import Path

def test_it(lab):
    trigger = Path(".forge/volumes/data/crash")
    with lab.fault.disk_full("a"):
        for _ in range(2):  # the second is seen only after a restart
            trigger.touch()
            lab.wait_until(lambda: not trigger.exists(), within="60s")
    for kind in ("power-loss", "disk-full"):
        lab.fault.random("a", kinds=[kind], rounds=1, hold="10ms")
    assert [span.text for span in lab.fault.spans()] == ["disk-full:a", "power-loss service/a", "disk-full:a"]
"""


@pytest.mark.long
@pytest.mark.parametrize("forge", [ON_EMBEDDED], indirect=True)
def test_from_python_an_exit_on_a_full_disk_is_no_crash_and_random_draws_both(forge):
    edit(forge, 'restart: "no"', "restart: always")
    (forge.folder / "test_it.py").write_text(USERS_TEST)
    run_pytest(forge)


@pytest.mark.parametrize("forge", ["rootless"], indirect=True)
def test_without_root_it_says_what_it_cannot_do_and_spares_mounted_folders(forge):
    require_ext4(forge.folder)
    assert "`size` does not limit these volumes: data" in forge("up").stderr
    assert "needs root" in forge("fault", "disk-full", "a", check=2).stderr
    assert "a whole disk was demanded" in forge("fault", "power-loss", "a", "--whole-disk", check=2).stderr
    for attempt in range(3):  # any program on the machine may sync before the fault
        run(forge, f"{WRITE_SYNCED}; open('new{attempt}', 'wb', 0).write(b'x')")
        (forge.folder / "app/mine").write_text("unsynced")
        (warning,) = forge("fault", "power-loss", "a").stderr.splitlines()
        assert "overwrites, renames and deletions survive" in warning
        forge("up")
        assert run(forge, "print(open('synced').read(), open('/app/mine').read())") == "old unsynced"
        if run(forge, f"print(open('new{attempt}').read())") != "x":
            return
    pytest.fail("an unsynced write survived every power loss")

"""Mount symlinks and path rewriting."""

import os
import stat
import subprocess
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from forge.embedded.process.spec import BindMount
from forge.embedded.process.surroundings import mounts
from forge.errors import OperationFailed

TARGETS = ("/etc/app", "/etc/app/certs", "/data", "/etc/we.ird+")


@pytest.mark.parametrize(
    ("word", "expected"),
    [
        pytest.param("/etc/app", "R/etc/app", id="the target itself"),
        pytest.param("/etc/app/app.yaml", "R/etc/app/app.yaml", id="a file below it"),
        pytest.param("/etc/app/certs/tls.crt", "R/etc/app/certs/tls.crt", id="a file below an inner target"),
        pytest.param("--config=/etc/app/app.yaml", "--config=R/etc/app/app.yaml", id="a flag with its value"),
        pytest.param("CONF=/etc/app", "CONF=R/etc/app", id="a variable's setting"),
        pytest.param("/data/bin:/usr/bin:/data", "R/data/bin:/usr/bin:R/data", id="a list of folders"),
        pytest.param(
            "cat /etc/app/a '/data/b' >/data/c", "cat R/etc/app/a 'R/data/b' >R/data/c", id="a script"
        ),
        pytest.param("@/data/body.json", "@R/data/body.json", id="a file to be read"),
        pytest.param('{"dir":"/data"}', '{"dir":"R/data"}', id="JSON"),
        pytest.param("/etc/we.ird+/x", "R/etc/we.ird+/x", id="a target with characters of patterns"),
        pytest.param("/etc/weXird+/x", "/etc/weXird+/x", id="a dot is a dot"),
        pytest.param("/etc/apples", "/etc/apples", id="another name that begins alike"),
        pytest.param("/etc/app.yaml", "/etc/app.yaml", id="a file that begins alike"),
        pytest.param("/opt/etc/app/x", "/opt/etc/app/x", id="inside another path"),
        pytest.param("http://host/data/x", "http://host/data/x", id="in a URL's path"),
        pytest.param("/etc", "/etc", id="a folder around a target"),
        pytest.param("data", "data", id="a word without a path"),
        pytest.param("", "", id="nothing"),
    ],
)
def test_arguments_are_rewritten_for_mounts(word: str, expected: str) -> None:
    assert mounts.rewriter("R", TARGETS)(word) == expected


def test_arguments_are_unchanged_without_mounts() -> None:
    assert mounts.rewriter("R", ())("/etc/app") == "/etc/app"


@given(st.text(alphabet="/etcapdR=: .", max_size=40))
def test_rewriting_only_adds_root_prefixes(word: str) -> None:
    assert mounts.rewriter("\0", TARGETS)(word).replace("\0", "") == word


def test_a_mount_exposes_the_source_directory_itself(tmp_path: Path) -> None:
    source = folder(tmp_path / "conf", a="1")
    root = tmp_path / "web" / "root"
    mounts.materialise(str(root), [BindMount(str(source), "/etc/app")])
    (source / "b").write_text("later")
    assert (root / "etc/app/a").read_text() == "1"
    assert (root / "etc/app/b").read_text() == "later"


def test_a_file_is_mounted_too(tmp_path: Path) -> None:
    source = folder(tmp_path / "conf", a="1") / "a"
    root = tmp_path / "web" / "root"
    mounts.materialise(str(root), [BindMount(str(source), "/etc/app/app.yaml")])
    assert (root / "etc/app/app.yaml").read_text() == "1"


def test_a_nested_mount_shadows_an_entry_of_its_parent(tmp_path: Path) -> None:
    outer = folder(tmp_path / "conf", a="1", certs="hidden")
    inner = folder(tmp_path / "certs", key="k")
    deep = folder(tmp_path / "deep", d="4")
    (outer / "sub").mkdir()
    (outer / "sub" / "kept").write_text("s")
    root = tmp_path / "web" / "root"
    binds = [
        BindMount(str(inner), "/etc/app/certs"),
        BindMount(str(deep), "/etc/app/sub/deep"),
        BindMount(str(outer), "/etc/app"),
    ]
    mounts.materialise(str(root), binds)
    assert (root / "etc/app/a").read_text() == "1"
    assert (root / "etc/app/certs/key").read_text() == "k"
    assert (root / "etc/app/sub/deep/d").read_text() == "4"
    assert (root / "etc/app/sub/kept").read_text() == "s"
    assert sorted(p.name for p in outer.iterdir()) == ["a", "certs", "sub"]
    assert (outer / "certs").read_text() == "hidden"


def test_remounting_replaces_mounts_and_keeps_other_files(tmp_path: Path) -> None:
    outer, inner = folder(tmp_path / "conf", a="1"), folder(tmp_path / "certs", key="k")
    root = tmp_path / "web" / "root"
    nested = [BindMount(str(outer), "/etc/app"), BindMount(str(inner), "/etc/app/certs")]
    mounts.materialise(str(root), nested)
    (root / "own").write_text("kept")
    (outer / "b").write_text("2")
    mounts.materialise(str(root), nested)
    assert (root / "etc/app/b").read_text() == "2"
    mounts.materialise(str(root), [BindMount(str(inner), "/etc/app")])
    assert (root / "etc/app/key").read_text() == "k"
    assert (root / "own").read_text() == "kept"
    assert (inner / "key").exists()


def test_clearing_follows_no_symlink(tmp_path: Path) -> None:
    source = folder(tmp_path / "conf", a="1")
    root = tmp_path / "web" / "root"
    mounts.materialise(str(root), [BindMount(str(source), "/etc/app")])
    mounts.clear(str(root))
    mounts.clear(str(root))
    assert not root.exists()
    assert (source / "a").exists()


def test_a_missing_source_is_made_for_owner_and_group(tmp_path: Path) -> None:
    shared = tmp_path / "shared"
    shared.mkdir()
    shared.chmod(0o2775)
    source = shared / "data"
    mounts.materialise(str(tmp_path / "root"), [BindMount(str(source), "/data", create=True)])
    assert stat.S_IMODE(source.stat().st_mode) == 0o2770
    assert source.stat().st_gid == shared.stat().st_gid


@pytest.mark.parametrize(
    ("targets", "why"),
    [
        pytest.param(["/data"], "does not exist", id="a source that is missing"),
        pytest.param(["/"], "covers the root", id="a target that is the root"),
        pytest.param(["/x/../.."], "covers the root", id="a target that would leave the root"),
        pytest.param(["/data", "/data/"], "share a target", id="one target twice"),
    ],
)
def test_invalid_mounts_are_rejected(tmp_path: Path, targets: list[str], why: str) -> None:
    root = tmp_path / "web" / "root"
    with pytest.raises(OperationFailed) as failure:
        mounts.materialise(str(root), [BindMount(str(tmp_path / "missing"), target) for target in targets])
    assert failure.value.code == "FG0507"
    assert why in failure.value.why
    assert "'web'" in failure.value.what


def folder(place: Path, **files: str) -> Path:
    place.mkdir(parents=True)
    for name, text in files.items():
        (place / name).write_text(text)
    return place


def contents(place: Path) -> dict[str, str]:
    return {str(p.relative_to(place)): p.read_text() for p in place.rglob("*") if p.is_file()}


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        pytest.param("true", {"a": "A", "b": "B", "d/f": "F"}, id="nothing"),
        pytest.param(
            "mv a a.1; printf new >a", {"a": "new", "a.1": "A", "b": "B", "d/f": "F"}, id="a rotated log"
        ),
        pytest.param("mv a b; printf new >a", {"a": "new", "b": "A", "d/f": "F"}, id="over an older log"),
        pytest.param("mv a t; mv b a; mv t b", {"a": "B", "b": "A", "d/f": "F"}, id="two swapped names"),
        pytest.param(
            "mv d e; mkdir d; printf new >d/f", {"a": "A", "b": "B", "d/f": "new", "e/f": "F"}, id="a folder"
        ),
        pytest.param("mkdir old; mv a old", {"old/a": "A", "b": "B", "d/f": "F"}, id="into a new folder"),
        pytest.param(
            "mv a d; printf new >a", {"a": "new", "b": "B", "d/a": "A", "d/f": "F"}, id="into an old folder"
        ),
        pytest.param("rm d; mv a d", {"d": "A", "b": "B", "d.~1~/f": "F"}, id="a replaced folder is kept"),
        pytest.param("cp -P a c", {"a": "A", "b": "B", "d/f": "F"}, id="a copied link is no rename"),
        pytest.param("printf new >t; mv t a", {"a": "new", "b": "B", "d/f": "F"}, id="an atomic write"),
    ],
)
def test_renames_beside_a_nested_mount_reach_the_source(
    tmp_path: Path, script: str, expected: dict[str, str]
) -> None:
    source, inner = folder(tmp_path / "app", a="A", b="B"), folder(tmp_path / "modules", m="M")
    folder(source / "d", f="F")
    root = tmp_path / "web" / "root"
    mounts.materialise(str(root), [BindMount(str(source), "/app"), BindMount(str(inner), "/app/modules")])
    subprocess.run(["sh", "-ec", script], cwd=root / "app", check=True)
    mounts.clear(str(root))
    assert contents(source) == expected
    assert contents(inner) == {"m": "M"}


def test_a_rename_keeps_a_file_that_the_user_edited_later(tmp_path: Path) -> None:
    source, inner = folder(tmp_path / "app", a="A", b="B"), folder(tmp_path / "modules")
    root = tmp_path / "web" / "root"
    mounts.materialise(str(root), [BindMount(str(source), "/app"), BindMount(str(inner), "/app/modules")])
    (root / "app/a").rename(root / "app/b")
    later = (root / "app/b").lstat().st_ctime + 60
    os.utime(source / "b", (later, later))
    mounts.clear(str(root))
    assert contents(source) == {"b": "A", "b.~1~": "B"}


def test_the_users_own_link_to_a_replaced_file_is_no_rename(tmp_path: Path) -> None:
    source, inner = folder(tmp_path / "app", a="A"), folder(tmp_path / "modules")
    (folder(source / "d") / "current").symlink_to(source / "a")
    root = tmp_path / "web" / "root"
    mounts.materialise(str(root), [BindMount(str(source), "/app"), BindMount(str(inner), "/app/modules")])
    subprocess.run(["sh", "-ec", "printf new >t; mv t a"], cwd=root / "app", check=True)
    mounts.clear(str(root))
    assert contents(source) == {"a": "new", "d/current": "new"}


def test_inner_mounts_of_the_outer_sources_own_files_are_no_renames(tmp_path: Path) -> None:
    source = folder(tmp_path / "app", a="A", b="B")
    root = tmp_path / "web" / "root"
    crossed = [BindMount(str(source / "a"), "/app/b"), BindMount(str(source / "b"), "/app/a")]
    mounts.materialise(str(root), [BindMount(str(source), "/app"), *crossed])
    mounts.clear(str(root))
    assert contents(source) == {"a": "A", "b": "B"}


@pytest.mark.parametrize("is_in_source", [True, False], ids=["over a folder", "at a new name"])
def test_three_mounts_can_be_nested(tmp_path: Path, is_in_source: bool) -> None:
    app, client = folder(tmp_path / "app", a="A"), folder(tmp_path / "client", c="C")
    modules = folder(tmp_path / "modules", m="M")
    if is_in_source:
        folder(app / "client", hidden="H")
    before = sorted(app.rglob("*"))
    root = tmp_path / "web" / "root"
    targets = {"/app": app, "/app/client": client, "/app/client/node_modules": modules}
    mounts.materialise(str(root), [BindMount(str(source), target) for target, source in targets.items()])
    assert sorted(p.name for p in (root / "app/client").iterdir()) == ["c", "node_modules"]
    assert (root / "app/client/node_modules/m").read_text() == "M"
    folder(root / "app/client/dist", new="N")
    mounts.clear(str(root))
    assert contents(client) == {"c": "C", "dist/new": "N"}
    assert sorted(app.rglob("*")) == before

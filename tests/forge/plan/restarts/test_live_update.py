"""Which edits are live updates, whom they restart, and what their layer holds."""

import hashlib
import posixpath
import random
from dataclasses import replace

import pytest

from forge.plan.build_context.context_copies import ContextCopy
from forge.plan.resources import LiveRule, LiveSources
from forge.plan.restarts.live_update import (
    EVERYTHING,
    MOST_UPDATES,
    ImageHistory,
    ImageVersion,
    pending_update,
    reload_signals,
    rules_for,
)
from forge.plan.restarts.patch_layer import FileChange, ImageFile, NeedsBuild, layer_entries, parents

RULES = (LiveRule("src", "/app", EVERYTHING), LiveRule("src/web", "/app/web", ("deployment/web-*",)))
FILES = {"src/main.py": "1", "src/web/page.py": "1", "src/webhook.py": "1"}
BUILT = ImageVersion("built", "built-on-node", EVERYTHING)
HISTORY = ImageHistory("inputs", FILES, (BUILT,))
SOURCES = LiveSources(RULES, FILES, "inputs", copies=(ContextCopy("src"),))


@pytest.mark.parametrize(
    ("files", "changed", "restart"),
    [
        (FILES, (), ()),
        (FILES | {"src/web/page.py": "2"}, ("src/web/page.py",), ("deployment/web-*",)),
        (FILES | {"src/web/new.py": "1"}, ("src/web/new.py",), ("deployment/web-*",)),
        (FILES | {"src/webhook.py": "2"}, ("src/webhook.py",), ("*",)),
        ({"src/main.py": "1"}, ("src/web/page.py", "src/webhook.py"), ("*", "deployment/web-*")),
    ],
)
def test_the_innermost_rule_says_who_restarts(files, changed, restart):
    update = pending_update(HISTORY, replace(SOURCES, files=files), "built")
    assert (update.changed, update.restart) == (changed, restart)


@pytest.mark.parametrize(
    ("history", "sources", "image_id"),
    [
        (None, SOURCES, "built"),
        (HISTORY, replace(SOURCES, other_inputs="edited"), "built"),
        (HISTORY, replace(SOURCES, is_rebuilt=True), "built"),
        (HISTORY, SOURCES, "built-by-hand"),
        (HISTORY, SOURCES, ""),
        (replace(HISTORY, versions=(BUILT,) * (MOST_UPDATES + 1)), SOURCES, "built"),
    ],
)
def test_anything_else_builds_in_full(history, sources, image_id):
    assert pending_update(history, sources, image_id) is None


@pytest.mark.parametrize(
    ("user", "image_id", "needed"),
    [
        ("deployment/web-a", "db", "web"),
        ("deployment/web-a", "db-on-node", "web-on-node"),
        ("deployment/web-a", "built", "built"),
        ("service/db", "web", "built"),
        ("service/db", "db", "db"),
        ("service/other", "db", "built"),
        ("service/db", "foreign", "foreign"),
    ],
)
def test_a_user_needs_the_last_version_that_concerns_it(user, image_id, needed):
    web = ImageVersion("web", "web-on-node", ("deployment/web-*",))
    db = ImageVersion("db", "db-on-node", ("service/db",))
    assert replace(HISTORY, versions=(BUILT, web, db)).needed_by(user, image_id) == needed


def digest(content):
    return hashlib.sha256(content).hexdigest()


def image_of(files):
    image = {path: ImageFile(False, 0o640, 7, 8, digest(content)) for path, content in files.items()}
    return image | {parent: ImageFile(True, 0o750, 7, 8) for path in files for parent in parents(path)}


def applied(image, entries):
    """Unpack a layer over an image, as the OCI specification says."""
    image = dict(image)
    for entry in entries:
        folder, name = posixpath.split(entry.path)
        if name.startswith(".wh."):
            gone = posixpath.join(folder, name.removeprefix(".wh."))
            image = {path: file for path, file in image.items() if gone not in (path, *parents(path))}
        elif entry.file.is_directory:
            image[entry.path] = entry.file
        else:
            image[entry.path] = replace(entry.file, digest=digest(entry.content))
    return image


@pytest.mark.parametrize("seed", range(40))
def test_a_layer_gives_the_files_of_a_full_build_and_no_stale_bytecode(seed):
    rng = random.Random(seed)
    paths = [f"/app/{folder}{name}.py" for folder in ("", "a/", "a/b/", "c/") for name in ("x", "xy", "z")]
    before = {path: rng.randbytes(2) for path in rng.sample(paths, rng.randint(1, 8))}
    after = {path: before.get(path, b"new") for path in rng.sample(paths, rng.randint(1, 8))}
    after |= {path: b"edited" for path in after if rng.random() < 0.3}
    bytecode = {
        path: f"{posixpath.dirname(path)}/__pycache__/{posixpath.basename(path)[:-3]}.cpython-312.pyc"
        for path in before
    }
    changes = [
        FileChange(path, digest(before[path]) if path in before else None, after.get(path))
        for path in paths
        if before.get(path) != after.get(path)
    ]
    image = image_of(before | dict.fromkeys(bytecode.values(), b"compiled"))

    result = applied(image, layer_entries(changes, image, ["/app"]))

    kept = {bytecode[path]: b"compiled" for path in before if before[path] == after.get(path)}
    wanted = image_of(after | kept)
    assert {path: file.digest for path, file in result.items() if not path.endswith("__pycache__")} == {
        path: file.digest for path, file in wanted.items() if not path.endswith("__pycache__")
    }
    assert {(file.uid, file.gid) for file in result.values()} == {(7, 8)}
    assert all(result[path].mode == image[path].mode for path in image if path in after or path == "/app")


@pytest.mark.parametrize(
    ("files", "change", "reason"),
    [
        ({"/app/a.js": b"minified"}, FileChange("/app/a.js", digest(b"1"), b"2"), "not a copy of its source"),
        ({"/app/other": b""}, FileChange("/app/a.js", digest(b"1"), b"2"), "the image has no /app/a.js"),
        ({"/app/a.js": b"generated"}, FileChange("/app/a.js", None, b"2"), "not a copy of its source"),
        ({"/app/a": b""}, FileChange("/app/a/b", None, b"2"), "/app/a is not a directory"),
        ({"/app/a": b""}, FileChange("/app/.wh.a", None, b""), "cannot hold the name"),
        (
            {"/app/a.py": b"1", "/app/a.cpython-312-x86_64-linux-gnu.so": b""},
            FileChange("/app/a.py", digest(b"1"), b"2"),
            "Python would import",
        ),
    ],
)
def test_a_change_that_could_leave_old_code_running_needs_a_build(files, change, reason):
    with pytest.raises(NeedsBuild, match=reason):
        layer_entries([change], image_of(files), ["/app"])


def test_an_excluded_file_is_mapped_by_no_rule():
    rules = (RULES[0], replace(RULES[1], exclude=("**/*.scss",)))
    assert rules_for("src/web/css/page.scss", rules) == []
    assert rules_for("src/web/page.py", rules) == [rules[1]]


@pytest.mark.parametrize(
    ("changed", "user", "signals"),
    [
        (["src/a"], "service/web", set()),
        (["src/a", "conf/a"], "service/web", {"SIGHUP"}),
        (["src/a", "jobs/a"], "service/web", set()),
        (["src/a", "src/boot/a"], "service/web", None),
        (["jobs/a"], "service/web", None),
        (["src/a"], "service/worker", None),
    ],
)
def test_a_user_reloads_only_if_every_rule_that_concerns_it_says_so(changed, user, signals):
    rules = (
        LiveRule("src", "/app", EVERYTHING, reload=("service/web",)),
        LiveRule("src/boot", "/app/boot", EVERYTHING),
        LiveRule("conf", "/conf", EVERYTHING, reload=("service/*",), signal="SIGHUP"),
        LiveRule("jobs", "/jobs", ("service/worker",)),
    )
    assert reload_signals(changed, rules, user) == signals

"""What a build file builds on, and which edits it turns into more than a copy."""

import pytest

from forge.errors import OperationFailed
from forge.plan.build_context.build_file import BuildFile, read_build_file
from forge.plan.build_context.context_copies import later_runs, why_it_needs_a_build
from tests.forge.kit.fake_lab import HEAD, FakeLab
from tests.kit.guides import ROOT


def read(text, target=None, **args):
    return read_build_file(text.replace(" | ", "\n"), args, target)


@pytest.mark.parametrize(
    ("text", "options", "parents"),
    [
        ("FROM scratch", {}, ""),
        ("\ufefffrom --platform=$BUILDPLATFORM \\\r\n  os:1 as A\r\nFROM a\r\n", {}, "os:1"),
        ("ARG V=1 | ARG BASE=os:$V | FROM ${BASE}", {"V": "2"}, "os:2"),
        ("ARG V | FROM os:${V:-3}", {}, "os:3"),
        ("FROM go | FROM unused | FROM os | COPY --from=0 /a /a | COPY --from=tool:1 /b /b", {}, "go os tool:1"),
        ("FROM os | RUN --mount=from=tool,target=/t make", {}, "os tool"),
        ("FROM go AS dev | FROM os", {"target": "dev"}, "go"),
        ("FROM os | RUN psql <<END | SELECT 1 | FROM rows | END", {}, "os"),
    ],
)  # fmt: skip
def test_parents(text, options, parents):
    assert list(read(text, **options).parents) == parents.split()


@pytest.mark.parametrize("text", ["", "FROM", "FORM os", "FROM os | RUN <<END", "FROM ${A"])
def test_an_invalid_file_is_left_to_the_engine(text):
    assert read(text) == BuildFile()


@pytest.mark.parametrize(
    ("text", "built"),
    [
        ("COPY deps.list . | RUN install | COPY . .", "deps.list"),
        ('ADD ["./deps*", "/"] | RUN install | COPY src src', "deps.list"),
        ("ARG A=deps | ENV B=$A.list | COPY $B . | RUN install | COPY . .", "deps.list"),
        ("COPY deps/ deps/ | RUN install | COPY . .", "deps/base"),
        ("COPY . . | RUN install -r /app/deps.list", "deps.list"),
        ("COPY . . | RUN <<END | sass css/*.scss | END", "css/page.scss"),
        ("COPY . . | RUN npm ci", "web/package.json"),
        ("COPY . . | RUN pip install -r requirements/dev.txt", "requirements/base.txt"),
        ("RUN --mount=type=bind,source=deps.list,target=/d install | COPY . .", "deps.list"),
        ("COPY deps.list . | FROM first | RUN install | FROM os | COPY --from=1 /a /a | COPY . .", "deps.list"),
        ("COPY . . | COPY app.conf /etc/", "app.conf"),
        ("COPY src src", "notes.txt"),
    ],
)  # fmt: skip
def test_only_a_file_that_is_just_copied_can_skip_the_build(text, built):
    copies = read(f"FROM os AS first | {text}").copies
    assert built in why_it_needs_a_build(built, copies, 1)
    assert why_it_needs_a_build("src/main.py", copies, 1) == ""


def test_the_commands_after_a_folders_copy_are_known():
    copies = read("FROM os | RUN one | COPY src src | RUN two | COPY static static").copies
    assert (later_runs(["src/a"], copies), later_runs(["static/a"], copies)) == ([4], [])


def test_the_projects_own_image_takes_live_updates():
    copies = read_build_file((ROOT / "grid/deploy/Containerfile").read_text(), {}, None).copies
    for path in (*ROOT.glob("edge/**/*.py"), *ROOT.glob("grid/**/*.py")):
        assert why_it_needs_a_build(str(path.relative_to(ROOT)), copies, 1) == ""


def test_images_that_are_built_from_each_other_are_refused(tmp_path):
    lab = FakeLab(tmp_path)
    lab.write(HEAD + "  images: [{name: a, build: {context: a}}, {name: b, build: {context: b}}]")
    for name, parent in ("ab", "ba"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "Dockerfile").write_text(f"FROM docker.io/library/{parent}:latest")
    with pytest.raises(OperationFailed, match="built from each other"):
        lab.plan()

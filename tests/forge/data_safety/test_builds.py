"""No real builder copies a lab's state into an image, and each still builds what the user asked for."""

import subprocess
import tarfile
import threading

import pytest

from forge.errors import OperationFailed
from forge.host.images.build import build_image
from forge.plan.resources import BuildRecipe, ImageResource
from forge.state import store
from tests.kind import fetch

pytestmark = pytest.mark.docker

IMAGE = "praxis.test/state-in-builds:dev"
CA, KEY, ENV = ".forge/certs/ca.crt", ".forge/certs/ca.key", ".env"
FILES = (CA, KEY, ENV, "app.json", ".forge/state.json", "other/.forge/secrets.json", "my[state]/key.json")
FILES += ("ci-state/.gitignore", f"ci-state/{store.KEY}", "ci-state/state.json")
ALL = "COPY . /"

# The Dockerfile's instructions, the ignore file, and which of FILES the image gets.
ROWS = {
    "no ignore file": (ALL, None, {ENV, "app.json"}),
    "the user's rules still count": (ALL, ".env", {"app.json"}),
    "an allow-list": (ALL, "*\n!*.json\n!**/*.json", {"app.json"}),
    "a ! line names a file": (ALL, f".env\n.forge\n!{CA}", {CA, "app.json"}),
    "a COPY names a file": (f"{ALL}\nCOPY {CA} /ca", None, {CA, ENV, "app.json"}),
    "a COPY names a folder, without its keys": ("COPY .forge/certs /.forge/certs", "**/*.key", {CA}),
}


@pytest.fixture
def engine(request, tmp_path, monkeypatch):
    if request.param == "podman":
        return request.getfixturevalue("podman")
    plugin = tmp_path / "client/cli-plugins/docker-buildx"
    plugin.parent.mkdir(parents=True)
    if request.param == "buildkit":
        plugin.symlink_to(fetch.docker() / "docker-buildx")
    else:
        plugin.touch(mode=0o755)  # hides a plugin that is installed for all users
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path / "client"))
    return request.getfixturevalue("docker")


@pytest.fixture
def project(tmp_path):
    for name in FILES:
        (tmp_path / "project" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "project" / name).write_text(name)
    return tmp_path / "project"


def built(engine, project, instructions, *, context=None, dockerfile=None, **fields):
    """Build an image, and return the paths in it."""
    dockerfile = dockerfile or project / "Dockerfile"
    dockerfile.write_text(f"FROM scratch\n{instructions}\n")
    state_dir = str(project / "my[state]")
    recipe = BuildRecipe(str(context or project), str(dockerfile), state_dir=state_dir, **fields)
    image = build_image(engine, ImageResource(IMAGE, build=recipe), lambda _: None, threading.Event())
    container = engine.run("create", "--network=none", IMAGE, "none")
    archive = project.with_name("image.tar")
    subprocess.run(engine.argv("export", f"--output={archive}", container), check=True)
    engine.run("rm", container)
    engine.run("rmi", "--force", image)
    with tarfile.open(archive) as tar:
        return set(tar.getnames())


@pytest.mark.parametrize("engine", ["legacy", "buildkit", "podman"], indirect=True)
@pytest.mark.parametrize(("instructions", "rules", "expected"), ROWS.values(), ids=ROWS)
def test_a_build_gets_only_the_state_that_it_names(engine, project, instructions, rules, expected):
    if rules is not None:
        (project / ".dockerignore").write_text(rules)
    assert built(engine, project, instructions).intersection(FILES) == expected


@pytest.mark.parametrize(
    ("engine", "name"),
    [
        ("buildkit", "Dockerfile.dockerignore"),
        ("podman", "Dockerfile.dockerignore"),
        ("podman", "Dockerfile.containerignore"),
        ("podman", ".containerignore"),
    ],
    indirect=["engine"],
)
def test_the_ignore_file_that_the_builder_prefers_counts(engine, project, name):
    (project / ".dockerignore").write_text("app.json")
    (project / name).write_text(ENV)
    assert built(engine, project, ALL).intersection(FILES) == {"app.json"}


@pytest.mark.parametrize("engine", ["legacy", "buildkit", "podman"], indirect=True)
@pytest.mark.parametrize("place", ["Dockerfile", "../Dockerfile"])
def test_the_dockerfile_may_be_ignored_or_lie_outside(engine, project, place):
    (project / ".dockerignore").write_text("Dockerfile\n.dockerignore")
    found = built(engine, project, ALL, dockerfile=project / place)
    assert {name for name in found if "ockerfile" in name or "forge" in name or "ignore" in name} == set()
    assert "app.json" in found


@pytest.mark.parametrize("engine", ["buildkit", "podman"], indirect=True)
def test_an_additional_context_stops_a_build_only_if_it_copies_the_state(engine, project):
    (project / "app").mkdir()

    def copy(source):
        fields = {"context": project / "app", "contexts": (("repo", str(project)),)}
        return built(engine, project, f"COPY --from=repo {source} /", **fields)

    assert "app.json" in copy("app.json")
    assert "ca.crt" in copy(CA)
    for source in (".", "other", "*", ".forge"):
        with pytest.raises(OperationFailed, match="keep a lab's keys out"):
            copy(source)
    mounted = {"context": project / "app", "contexts": (("repo", str(project)),)}
    with pytest.raises(OperationFailed, match="keep a lab's keys out"):
        built(engine, project, "RUN --mount=from=repo,target=/src cp -r /src /app", **mounted)
    (project / ".dockerignore").write_text("**/.forge\nmy*\nci-state")
    assert copy(".").intersection(FILES) == {ENV, "app.json"}


@pytest.mark.parametrize("engine", ["buildkit"], indirect=True)
def test_the_engine_builds_whichever_builder_the_user_has_selected(engine, project, monkeypatch):
    monkeypatch.setenv("BUILDX_BUILDER", "elsewhere")
    assert "app.json" in built(engine, project, ALL)

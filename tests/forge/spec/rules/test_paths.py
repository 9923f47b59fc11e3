"""Referenced paths must exist and stay inside spec.root."""

import pytest

from forge.spec.files import FolderFiles
from tests.forge.spec.reading import HEAD, KnownFiles, told

FILES = KnownFiles(
    {"a.yaml": "x", "folder": None, "../up.yaml": "x", "link.yaml": "x"}, outside=frozenset({"link.yaml"})
)


def step(text: str) -> list[str]:
    return told(f"  stacks:\n    s:\n      steps:\n        - {{{text}}}\n", files=FILES)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        pytest.param("type: manifest, path: a.yaml", [], id="a file"),
        pytest.param("type: manifest, path: folder", [], id="a folder of manifests"),
        pytest.param("type: manifest, path: b.yaml", ['warning FG0140 9:34 "b.yaml" does not exist'], id="a missing file"),
        pytest.param("type: manifest, path: ../up.yaml", ["FG0112 9:34 the path is outside the directory of this file"], id="above the root"),
        pytest.param("type: manifest, path: x/../../up.yaml", ["FG0112 9:34 the path is outside the directory of this file"], id="above the root in the middle"),
        pytest.param("type: manifest, path: x/../a.yaml", ['warning FG0140 9:34 "x/../a.yaml" does not exist'], id="up and down inside is no way out"),
        pytest.param("type: manifest, path: link.yaml", ["FG0112 9:34 a symbolic link on this path points outside the directory of this file"], id="a link out of the root"),
        pytest.param("type: template-manifest, path: folder", ['FG0140 9:43 "folder" is a directory; expected a file'], id="a folder as template"),
        pytest.param("type: template-file, source: b.yaml, target: .forge/x", ['warning FG0140 9:41 "b.yaml" does not exist'], id="a missing template"),
        pytest.param("type: template-file, source: a.yaml, target: ../x", ["FG0112 9:57 the path is outside the directory of this file"], id="a target above the root"),
        pytest.param("type: template-file, source: a.yaml, target: '.forge/{{ stack.name }}/../../../x'", ["FG0112 9:57 the path is outside the directory of this file"], id="a target with a template above the root"),
        pytest.param("type: kustomize, path: k", ['warning FG0140 9:35 "k" does not exist'], id="a kustomization"),
        pytest.param("type: configmap, name: n, files: {k: b}", ['warning FG0140 9:49 "b" does not exist'], id="a file of a ConfigMap"),
        pytest.param("type: secret, name: n, files: {k: .forge/x/key}", [], id="Forge's own file"),
        pytest.param("type: delete, path: b", ['warning FG0140 9:32 "b" does not exist'], id="what is deleted"),
        pytest.param("type: http-wait, url: 'http://x', timeout: 1s, ca: b", ['warning FG0140 9:63 "b" does not exist'], id="an authority to trust"),
        pytest.param("type: kubeconfig, serviceAccount: a, namespace: n, target: ../k", ["FG0112 9:71 the path is outside the directory of this file"], id="a kubeconfig above the root"),
        pytest.param("type: manifest, path: 'x-{{ stack.name }}.yaml'", [], id="a path that is known later"),
    ],
)  # fmt: skip
def test_paths_of_steps(text: str, expected: list[str]) -> None:
    assert step(text) == expected


def test_a_file_written_by_another_step_need_not_exist() -> None:
    text = """\
  stacks:
    s:
      steps:
        - {type: template-file, source: a.yaml, target: made.yaml}
        - {type: manifest, path: ./made.yaml}
"""
    assert told(text, files=FILES) == []


def test_volume_and_build_paths_are_checked() -> None:
    text = """\
  services: [{name: a, image: x, volumes: [{source: conf, target: /x}, {source: .forge/y, target: /y}]}]
  images: [{name: i, build: {context: ctx, file: F}}]
  network: {loadBalancer: {manifest: {path: lb.yaml}}}
"""
    assert [line.split(" ", 3)[3] for line in told(text, files=FILES)] == [
        '"conf" does not exist',
        '"ctx" does not exist',
        '"F" does not exist',
        '"lb.yaml" does not exist',
    ]


def test_a_wider_root_still_confines_paths() -> None:
    head = HEAD + "  root: ..\n"
    stack = "  stacks: {{s: {{steps: [{{type: manifest, path: {0}}}]}}}}\n"
    assert told(stack.format("../up.yaml"), head=head, files=FILES) == []
    (line,) = told(stack.format("../../x"), head=head, files=FILES)
    assert line.endswith("the path is outside spec.root (..)")


@pytest.mark.parametrize("root", [".", "./", "..", "../", "../..", "../../"])
def test_a_root_is_this_folder_or_one_above(root: str) -> None:
    assert told(f"  root: {root}\n") == []


@pytest.mark.parametrize("root", ["/", "a", "../a", "''", ".../x", "a/.."])
def test_other_roots_are_rejected(root: str) -> None:
    assert [line[:6] for line in told(f"  root: {root}\n")] == ["FG0104"]


def test_links_out_of_the_root_make_one_problem_with_the_line_that_allows_them(tmp_path):
    lab = tmp_path / "labs/ha"
    lab.mkdir(parents=True)
    for name, target in (("a.yaml", "labs/plain/a.yaml"), ("b.yaml", "deploy/b.yaml")):
        (tmp_path / target).parent.mkdir()
        (tmp_path / target).write_text("{}")
        (lab / name).symlink_to(tmp_path / target)
    steps = "  stacks: {s: {steps: [{type: manifest, path: a.yaml}, {type: manifest, path: b.yaml}]}}\n"
    files = FolderFiles(lab)
    [problem] = told(steps, files=files)
    assert problem.endswith("2 paths have such a link")
    root = files.root_for("b.yaml", files.root_for("a.yaml", "."))
    assert root == "../.."
    assert told(f"  root: {root}\n{steps}", files=files) == []

"""A configuration that was copied from a web page or a chat gets an error that names what came along."""

import pytest

from edge.config.problems import ConfigRejected
from tests.edge.kit.in_process_gateway import built

SOUND = "listen: 127.0.0.1:0\nmodels:\n  - name: chat\n    servers:\n      - http://127.0.0.1:1\n"


def load(folder, text):
    (folder / "praxis.yaml").write_text(text)
    return built(folder / "praxis.yaml")


@pytest.mark.parametrize("at", [at for at, character in enumerate(SOUND) if character == " "])
def test_a_non_breaking_space_is_named_with_its_line(tmp_path, at):
    line = SOUND[:at].count("\n") + 1
    with pytest.raises(ConfigRejected, match=f"line {line} has a non-breaking space"):
        load(tmp_path, f"{SOUND[:at]}\u00a0{SOUND[at + 1 :]}")


@pytest.mark.parametrize(
    ("text", "line"), [(f"```yaml\n{SOUND}```\n", 1), (f"{SOUND}```", 6), (f"~~~\n{SOUND}", 1)]
)
def test_a_markdown_fence_is_named_with_its_line(tmp_path, text, line):
    with pytest.raises(ConfigRejected, match=f"line {line} has a Markdown fence"):
        load(tmp_path, text)


def test_a_comment_is_not_blamed(tmp_path):
    with pytest.raises(ConfigRejected) as rejected:
        load(tmp_path, f"# 10\u00a0MB\n{SOUND}]")
    assert "non-breaking" not in str(rejected.value)

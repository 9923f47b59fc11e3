"""Env files as editors save them."""

import pytest

from forge.errors import UsageError
from forge.host.files import LabFiles
from forge.stack.order.service_env import read_env_file


def read(folder, data):
    (folder / "a.env").write_bytes(data)
    return dict(read_env_file("a.env", LabFiles(folder, folder)))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_values_stay_text(tmp_path, encoding, newline):
    text = 'A=é # note\n\n# comment\nexport B="two\nlines"\nC=${HOME}#{{ x }}\nD='.replace("\n", newline)
    assert read(tmp_path, text.encode(encoding)) == {
        "A": "é",
        "B": "two\nlines",
        "C": "${HOME}#{{ x }}",
        "D": "",
    }


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"A=1\n\ncanary\n", "a.env:3"),
        (b'A="canary', "a.env:1"),
        (b"A=canary\xe9", "UTF-8"),
        (b"A=\0", "UTF-8"),
    ],
)
def test_errors_give_the_place_but_not_the_text(tmp_path, data, message):
    with pytest.raises(UsageError, match=message) as caught:
        read(tmp_path, data)
    assert "canary" not in str(caught.value)

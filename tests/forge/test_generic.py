"""Forge's code, messages and explain pages contain no Grid-specific terms."""

import re
from pathlib import Path

import forge

WORDS = re.compile(r"gridsite|gridnetwork|inferenceprovider|\boverlay(?!fs)|praxis-edge")
FOLDER = Path(str(forge.__file__)).parent
TEXTS = (".py", ".md", ".txt", ".json", ".yaml")


def test_forge_contains_no_grid_terms() -> None:
    files = [path for path in FOLDER.rglob("*") if path.suffix in TEXTS]
    found = [
        f"{path.relative_to(FOLDER)}:{number}: {line.strip()}"
        for path in files
        for number, line in enumerate(path.read_text(encoding="utf-8").splitlines(), 1)
        if WORDS.search(line.lower())
    ]
    assert len(files) > 200
    assert found == []

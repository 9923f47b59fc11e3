"""Build the `docker build` flags for a build's additional contexts, secrets and SSH keys."""

import csv
import io
import re
from dataclasses import dataclass, field
from pathlib import Path

from forge.errors import OperationFailed
from forge.plan.resources import BuildRecipe, Secret

_MAX_SECRET_BYTES = 500 * 1024
"""The most bytes that are read from a secret's file, since BuildKit refuses a larger secret."""


@dataclass(slots=True)
class BuildFlags:
    """The extra arguments and variables of `docker build` for contexts, secrets and SSH keys.

    Attributes:
        env: The environment variables that carry the secrets which have no file. These must stay out of argv,
            which every local user can read.
        masked: The texts to hide in the output, in case the build prints a secret.
    """

    argv: list[str] = field(default_factory=list)
    env: dict[str, str] = field(default_factory=dict, repr=False)
    masked: list[Secret] = field(default_factory=list)


def build_flags(reference: str, recipe: BuildRecipe) -> BuildFlags:
    """Return the builder's flags and variables for a recipe's contexts, secrets and SSH keys.

    Raises OperationFailed FG0711 if the file of a secret cannot be read.
    """
    flags = BuildFlags()
    for name, source in recipe.contexts:
        flags.argv += ["--build-context", f"{name}={source}"]
    for number, secret in enumerate(recipe.secrets):
        if secret.value is not None:
            variable = f"FORGE_BUILD_SECRET_{number}"
            content = secret.value.reveal()
            flags.env[variable] = content
            flags.argv += ["--secret", f"id={secret.id},env={variable}"]
        else:
            content = _read(reference, secret.id, Path(str(secret.path)))
            flags.argv += ["--secret", _csv_row(f"id={secret.id}", f"src={secret.path}")]
        flags.masked += map(Secret, _printable_parts(content))
    for key in recipe.ssh:
        flags.argv += ["--ssh", f"{key.id}={key.path}" if key.path else key.id]
    return flags


def _read(reference: str, name: str, path: Path) -> str:
    try:
        with path.open("rb") as file:
            return file.read(_MAX_SECRET_BYTES).decode(errors="replace")
    except OSError as error:
        raise OperationFailed(
            "FG0711",
            f"image {reference!r} cannot be built",
            why=f"its secret {name} needs the file {path}: {error.strerror}",
            hint="create the file, or correct its path",
            changed=False,
        ) from None


def _printable_parts(content: str) -> set[str]:
    """Return the texts to mask for a secret: each of its lines, and VALUE in a line like `token=VALUE`.

    The build's output is masked line by line.
    """
    parts: set[str] = set()
    for line in map(str.strip, content.splitlines()):
        value = re.split(r"=|:\s", line, maxsplit=1)[-1].strip(" \"',")
        parts.update((line, value))
    return parts - {""}


def _csv_row(*cells: str) -> str:
    """Join cells as one CSV row. The builder reads `--secret` as CSV, so a path with a comma needs quotes."""
    row = io.StringIO()
    csv.writer(row, lineterminator="").writerow(cells)
    return row.getvalue()

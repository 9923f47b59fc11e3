"""Tell whether a command has the secret inputs with which `up` filled the clusters.

Their values are never saved, so a command in another shell cannot mask them. The state has a keyed hash of
each, by which the command knows that it must withhold what may quote one.
"""

import json
import re
from collections.abc import Mapping

from forge.errors import UsageError
from forge.plan.applied_fields import hidden
from forge.spec.load import Loaded
from forge.spec.parser.nodes import at, plain
from forge.spec.redaction.names import is_secret_name


def input_hashes(loaded: Loaded, key: bytes) -> dict[str, str]:
    """Return the name of each secret input that clusters or stacks use, by the keyed hash of its value."""
    marked = {entry.name for entry in loaded.environment.spec.inputs if entry.secret}
    secret = {
        name: one for name, one in loaded.private_inputs.items() if name in marked or is_secret_name(name)
    }
    if not secret or not loaded.environment.spec.clusters:
        return {}
    sections = [at(loaded.source.root, ("spec", name)) for name in ("clusters", "stacks")]
    written = json.dumps([plain(node, written=True) for node in sections if node])
    used = set(re.findall(r"\$\{env:(\w+)\}", written))
    return {hidden(value, key).digest: name for name, value in secret.items() if value and name in used}


def missing_inputs(loaded: Loaded, saved: Mapping[str, str], key: bytes) -> UsageError | None:
    """Return the error FG0900 if no input has the value of one of the *saved* hashes."""
    present = {hidden(value, key).digest for value in loaded.inputs.values()}
    names = ", ".join(sorted({name for digest, name in saved.items() if digest not in present}))
    if not names:
        return None
    return UsageError(
        "FG0900",
        f"cannot mask the value that {names} had in an earlier `up`",
        why="this command lacks it; set the variable as it was, or after a rotation complete an `up`",
        changed=False,
    )

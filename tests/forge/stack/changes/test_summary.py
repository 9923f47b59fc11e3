"""What a plan says of a step has no secret."""

import pytest

from forge.stack.changes.summary import summary
from tests.forge.kit.compose import HEAD
from tests.forge.spec.reading import load_text


@pytest.mark.parametrize(
    ("step", "expected"),
    [
        ("{type: helm, release: a, chart: repo/db, version: 1.2.3}", "repo/db 1.2.3"),
        (
            "{type: helm, release: a, chart: 'oci://charts.test/token/db', version: 1.2.3}",
            "charts.test/.../db 1.2.3",
        ),
        ("{type: exec, command: [psql, password]}", "psql"),
        ("{type: deployment, name: a, image: 'app:canary'}", "a app:***"),
    ],
)
def test_summary(step, expected):
    text = HEAD % "lab" + f"spec: {{stacks: {{s: {{steps: [{step}]}}}}}}"
    (loaded,) = load_text(text).environment.spec.stacks["s"].steps
    assert summary(loaded, ["canary"]) == expected

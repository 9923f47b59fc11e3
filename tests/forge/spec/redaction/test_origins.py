"""Which values of an env file are masked."""

import pytest

from forge.spec.redaction.origins import KnownValues


@pytest.mark.parametrize(
    ("variables", "shown"),
    [
        ({"PORT": "3000"}, "3000"),
        ({"VITE_PORT": "3000"}, "3000"),
        ({"PASSPORT": "3000"}, "***"),
        ({"DOOR": "3000", "PORT": "3000"}, "***"),
        ({"PORT": "3000", "PIN": "3000"}, "***"),
        ({"PORT": "hunter22"}, "***"),
    ],
)
def test_only_a_port_number_is_shown(variables, shown):
    known = KnownValues()
    for name, value in variables.items():
        known.add(name, value)
    assert known.redactor().text(f"on localhost:{value}") == f"on localhost:{shown}"

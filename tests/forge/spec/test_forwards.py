"""Validation of `spec.forwards`."""

import pytest

from forge.errors import ForgeError
from forge.spec.load import load
from tests.forge.kit.fake_lab import HEAD


@pytest.mark.parametrize(
    ("second", "message"),
    [
        ("name: a, cluster: east", 'duplicate forward name "a"'),
        ("name: b, cluster: eats", 'there is no cluster "eats"'),
        ("name: b, cluster: east, localPort: 3000, bindAddress: 0.0.0.0", 'also taken by "forward/a"'),
        ("name: b, cluster: east, localPort: 65536", "65535"),
        ("name: b, cluster: east, bindAddress: localhost", "not an IP address"),
        *(
            (f"name: b, cluster: east, port: {p}", "invalid Service port")
            for p in ("0", "'80'", "true", "A_b", "[]")
        ),
    ],
)
def test_a_bad_forward_is_refused_at_its_line(tmp_path, second, message):
    first = "{name: a, cluster: east, port: http, localPort: 3000}"
    (tmp_path / "forge.yaml").write_text(
        f"{HEAD}  clusters: [{{name: east}}]\n  forwards:\n  - {first}\n  - {{{second}}}\n"
    )
    with pytest.raises(ForgeError) as raised:
        load(tmp_path / "forge.yaml", environ={})
    (problem,) = raised.value.problems
    assert message in problem.message
    assert problem.place.line == 9

"""JSON paths in CRDs."""

import pytest

from forge.embedded.api.machinery import jsonpath

OBJECT = {"spec": {"a.b/c": 1, "max-size": 0, "rows": [{"type": "A", "n": 1}, {"type": "B", "n": 2}]}}


@pytest.mark.parametrize(
    ("path", "values", "names"),
    [
        (".spec.max-size", (0,), ["spec", "max-size"]),
        (r".spec.a\.b/c", (1,), ["spec", "a.b/c"]),
        (".spec['a.b/c']", (1,), ["spec", "a.b/c"]),
        (".spec.missing", (), ["spec", "missing"]),
        (".spec.rows[*].n", (1, 2), []),
        (".spec.rows[-1].n", (2,), []),
        ('.spec.rows[?(@.type=="B")].n', (2,), []),
        (".spec.rows[?(@.n==1)].type", ("A",), []),
        (".spec[*", (), []),
    ],
)
def test_paths(path, values, names):
    assert (jsonpath.find(OBJECT, path), jsonpath.field_names(path)) == (values, names)

"""Detect the CEL engine, which has no wheels for some Pythons and platforms."""

from functools import cache
from importlib.util import find_spec

WARNING = (
    "CEL validation rules (x-kubernetes-validations) are not enforced because cel-expr-python is not "
    "installed; use Python 3.14 on glibc, or --runtime docker"
)


@cache
def is_available() -> bool:
    return find_spec("cel_expr_python") is not None

"""The marker of tests that need the CEL engine, which has no wheels for some Pythons and platforms."""

import pytest

from forge.embedded import cel_support

needs_cel = pytest.mark.skipif(not cel_support.is_available(), reason="this machine has no cel-expr-python")

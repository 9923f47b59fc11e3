"""The markers of tests that need a CEL engine. Neither engine has wheels for every Python and platform."""

import pytest

from forge.embedded.cel_engines import Engine, installed_engine

needs_cel = pytest.mark.skipif(installed_engine() is None, reason="this machine has no CEL engine")
needs_type_checker = pytest.mark.skipif(
    installed_engine() is not Engine.CPP, reason="this machine has no cel-expr-python"
)

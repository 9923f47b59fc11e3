"""Re-exports the pytest plugin under its earlier module name, for `-p forge.testing.plugin`."""

from pytest_praxis_forge import (
    _forge_run,
    lab,
    module_lab,
    pytest_addhooks,
    pytest_addoption,
    pytest_collection_finish,
    pytest_runtest_call,
    pytest_runtest_makereport,
    pytest_sessionfinish,
)

__all__ = [
    "_forge_run",
    "lab",
    "module_lab",
    "pytest_addhooks",
    "pytest_addoption",
    "pytest_collection_finish",
    "pytest_runtest_call",
    "pytest_runtest_makereport",
    "pytest_sessionfinish",
]

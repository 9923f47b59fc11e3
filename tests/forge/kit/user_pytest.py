"""Run pytest as a user does, in the folder of a lab and with the installed plugin."""

import subprocess
import sys
import xml.etree.ElementTree as ET

from tests.kit.docker_engine import USER

_WITHOUT = [f"-pno:{plugin}" for plugin in ("hypothesispytest", "asyncio", "anyio")]
COMMAND = (sys.executable, "-m", "pytest", "-Werror", "--junitxml=junit.xml", *_WITHOUT)
AS_USER = (
    *("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"),
    *("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search"),  # Python may be in root's home
)


def environ(forge):
    inherited = {name: value for name, value in forge.environ.items() if not name.startswith("PYTEST_")}
    # In the shared folder, pytest would spend minutes on deleting what earlier test runs have left.
    return inherited | {"PYTEST_DEBUG_TEMPROOT": str(forge.folder)}


def run_pytest(forge, *arguments, code=0):
    """Return the output, and JUnit's test cases by name."""
    done = subprocess.run(
        [*COMMAND, *arguments],
        cwd=forge.folder,
        env=environ(forge),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=forge.timeout_s,
        check=False,
    )
    assert done.returncode == code, done.stdout
    return done.stdout, {
        case.get("name"): case for case in ET.parse(forge.folder / "junit.xml").iter("testcase")
    }


def failure(case):
    found = case.find("failure")
    return "" if found is None else found.get("message")

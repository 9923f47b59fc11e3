"""A drill of processes, without a container engine."""

import pytest

from tests.forge.kit.drilled import STORE, WEB, WORKER, culprits, drill
from tests.forge.kit.sweeps import embedded_lab
from tests.kit.guides import blocks, read

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(("mode", "expected"), [("keeps", ["web"]), ("fixed", [])])
def test_a_lab_that_the_drill_has_made_is_repaired_without_asking(tmp_path, mode, expected):
    web = {"name": "web", "command": "python3 web.py", "env": {"MODE": mode}, "ports": ["127.0.0.1::8000"]}
    spec = {"services": [{"name": "store", "command": "python3 store.py"}, web | {"dependsOn": ["store"]}]}
    with embedded_lab(tmp_path / "lab", spec, {"store.py": STORE, "web.py": WEB}) as forge:
        forge.env["XDG_STATE_HOME"] = str(
            tmp_path / "xdg"
        )  # a lab that writes to its folder is not disposable
        recovery = "--recovery=10s" if expected else "--recovery=30s"
        _, rows = drill(forge, "--url=http://web/", recovery, check=6 if expected else 0)
        assert (list(rows), culprits(rows["store"])) == (["store"], expected)


@pytest.mark.parametrize(
    ("fields", "outcome"),
    [({}, "not-judged"), pytest.param({"job": False}, "broken", marks=pytest.mark.long)],
)
def test_a_worker_that_quits_with_0_never_passes(tmp_path, fields, outcome):
    worker = {"name": "worker", "command": "python3 worker.py", "env": {"MODE": "exits"}, **fields}
    spec = {"services": [{"name": "store", "command": "python3 store.py"}, worker]}
    files = {
        "store.py": STORE,
        "worker.py": WORKER.replace("            raise\n", "            sys.exit()\n"),
    }
    with embedded_lab(tmp_path / "lab", spec, files) as forge:
        _, rows = drill(forge, "--command=true", check=6)
        assert rows["store"]["outcome"] == outcome


@pytest.mark.parametrize("page", ["README.md", "docs/index.md"])
def test_both_front_pages_show_the_counter_template(page):
    assert blocks(page, "yaml")[0] == read("environments/counter/forge.yaml")
    assert blocks(page, "console")[0] == blocks("README.md", "console")[0]

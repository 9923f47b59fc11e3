"""What a drill does about processes whose code was edited, in a folder without git."""

import pytest

from tests.forge.kit.drilled import STORE, WEB, drill
from tests.forge.kit.sweeps import embedded_lab

pytestmark = pytest.mark.slow


def test_restart_loads_a_fix_and_spares_a_store(tmp_path):
    env = {"MODE": "keeps", "STORE": "db"}
    web = {"name": "web", "command": "python3 web.py", "env": env, "ports": ["127.0.0.1::8000"]}
    spec = {"services": [{"name": "db", "command": "python3 db.py"}, web | {"dependsOn": ["db"]}]}
    spec["services"].append({"name": "clock", "command": "sleep 600", "job": False})
    with embedded_lab(tmp_path / "lab", spec, {"db.py": STORE, "web.py": WEB}) as forge:

        def refusal(*flags):
            return " ".join(forge("fault", "drill", "--url=http://web/", *flags, check=6).stderr.split())

        forge("up")
        (forge.folder / "web.py").write_text(WEB.replace('== "fixed"', '== "keeps"'))
        assert "web.py changed after clock, web started" in refusal()
        (forge.folder / "db.py").write_text(f"{STORE}\n")
        assert "edits of db.py, so" in refusal("--restart")
        (forge.folder / "db.py").write_text(STORE)
        output, rows = drill(forge, "--url=http://web/", "--restart", check=0)
        assert rows["db"]["outcome"] == "recovered"
        assert "old code" not in output

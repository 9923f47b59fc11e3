"""The commands of docs/guides/grid/labs.md put a real llama.cpp behind the edge."""

import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.e2e.kit.grid_labs import brought_up, copied
from tests.kind import fetch
from tests.kit.guides import read
from tests.kit.ports import free_port

pytestmark = [pytest.mark.llama, pytest.mark.long]


def test_own_server_answers_and_then_the_api(llama_cpp, tmp_path):
    """The guide starts one server. The fixture's server requires a key, so it plays the API."""
    with brought_up(copied(tmp_path), "embedded") as lab:
        guide = read("docs/guides/grid/labs.md#add-your-own-model")
        values = {
            "8080": free_port(),
            "8443": lab.public().port,
            "https://api.example.com": llama_cpp.url,
            "model.gguf": fetch.model(),
        }
        guide = re.sub("|".join(values), lambda found: str(values[found[0]]), guide)
        serve, register, ask, add_api = re.findall(r"(?s)```sh\n(.*?)```", guide)
        env = {**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}", "no_proxy": "*"}

        def sh(script):
            return subprocess.check_output(["sh", "-ec", script], cwd=lab.config.parent, env=env, text=True)

        def wait_for_completion():
            deadline = time.monotonic() + 120
            while '"chat.completion"' not in (answer := sh(ask)):
                assert time.monotonic() < deadline, answer
                time.sleep(0.5)

        flags = serve.splitlines()[0].split()[1:]
        with subprocess.Popen([fetch.llama_server(), *flags, "--threads", "1"]) as server:
            try:
                sh(register)
                wait_for_completion()
            finally:
                server.kill()
        lab.config.with_name("api.key").write_text(llama_cpp.token)
        sh(add_api)
        wait_for_completion()

"""The commands of the guide to the gateway without Kubernetes get an answer from a real model."""

import json
import os
import sys
from pathlib import Path

import pytest

from tests.kit.guides import blocks, shell
from tests.kit.ports import free_port

pytestmark = pytest.mark.llama


@pytest.mark.long
def test_five_commands_lead_to_an_answer(tmp_path, llama_cpp):
    install, *commands = blocks("docs/guides/gateway/standalone-gateway.md#from-install-to-an-answer", "sh")
    assert (install, len(commands)) == ("pipx install .\n", 4)  # this environment has it
    script = "".join(commands).replace(":4000", f":{free_port()}").replace(":8080", f":{llama_cpp.port}")
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environ = {"PATH": path, "HOME": str(tmp_path), "LLAMA_API_KEY": llama_cpp.token}
    answer = json.loads(shell(f"trap 'kill %%; wait' EXIT\n{script}", cwd=tmp_path, env=environ))
    assert "Paris" in answer["choices"][0]["message"]["content"]
    log = (tmp_path / "gateway.log").read_text()
    assert f'"tokens_out":{answer["usage"]["completion_tokens"]}' in log
    assert "sk-praxis" not in log + (tmp_path / "keys.json").read_text()
    assert llama_cpp.token not in log

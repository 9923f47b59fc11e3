"""A real llama.cpp server with a small chat model."""

import subprocess
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass

import httpx
import pytest

from tests.kind import fetch
from tests.kit.ports import free_port

_START_S = 120


@dataclass(frozen=True)
class LlamaCpp:
    """A running server with one slot, so a second request queues. /metrics and inference need `token`."""

    port: int
    model: str = "shared-model"
    token: str = "token-of-llama-cpp"

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"


@pytest.fixture(scope="module")
def llama_cpp(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LlamaCpp]:
    """Mark tests that use it `llama`."""
    if reason := fetch.unsupported():
        pytest.skip(reason)
    try:
        binary, model = fetch.llama_server(), fetch.model()
    except fetch.CannotFetch as error:
        pytest.skip(f"{error}; `make test-real` installs it")
    server, log = LlamaCpp(free_port()), tmp_path_factory.mktemp("llama-cpp") / "server.log"
    flags = f"--port {server.port} --alias {server.model} --metrics --parallel 1 --threads 1 --ctx-size 2048"
    flags += " --threads-http 16"  # each queued request holds one, and /metrics needs another
    env = {"LLAMA_API_KEY": server.token, "HOME": str(log.parent), "MKL_NUM_THREADS": "1"}
    with (
        log.open("wb") as out,
        subprocess.Popen([binary, "-m", model, *flags.split()], env=env, stdout=out, stderr=out) as process,
    ):
        try:
            deadline = time.monotonic() + _START_S
            while not is_healthy(server):
                if process.poll() is not None or time.monotonic() > deadline:
                    pytest.fail(f"llama.cpp did not start: {log.read_text()[-2000:]}")
                time.sleep(0.1)
            yield server
        finally:
            process.kill()


def is_healthy(server: LlamaCpp) -> bool:
    with suppress(httpx.TransportError):
        return httpx.get(f"{server.url}/health", trust_env=False, verify=False).is_success
    return False

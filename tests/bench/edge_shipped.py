"""The shipped edge profile as a benchmark target, and traffic shaped like that of the OpenAI SDK.

The configuration is grid-edge's own file. Only its ports, its worker count and the numbers of its rate limits
change; the limiters still run. A variant adds a token quota where grid-fleet has its own.
"""

import hashlib
import itertools
import json
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Event, Thread

import yaml

from tests.kit import overlays, topologies
from tests.kit.backends import free_port

PROFILE = Path(__file__).parents[2] / "environments/grid-edge/configs/praxis-edge.yaml"
_SITES = ("east", "west")
_RENEW_S = 15  # as the lab's operator does

SDK_HEAD = (
    "POST /v1/chat/completions HTTP/1.1\r\nHost: localhost\r\nAccept-Encoding: gzip, deflate\r\n"
    "Connection: keep-alive\r\nAccept: application/json\r\nContent-Type: application/json\r\n"
    "User-Agent: OpenAI/Python 1.55.0\r\nX-Stainless-Lang: python\r\nX-Stainless-Package-Version: 1.55.0\r\n"
    "X-Stainless-OS: Linux\r\nX-Stainless-Arch: x64\r\nX-Stainless-Runtime: CPython\r\n"
    "X-Stainless-Runtime-Version: 3.12.1\r\nAuthorization: Bearer @KEY@\r\nX-Stainless-Async: false\r\n"
    "x-stainless-retry-count: 0\r\ntraceparent: 00-%016x%016x-%016x-01\r\n"
    "X-Praxis-Session-ID: conversation-%d\r\nContent-Length: %d\r\n\r\n"
)
WRK = r"""
-- Every request has its own traceparent and length, and belongs to one of 512 sessions.
local head = @HEAD@
local sentence = [[Explain why the \"east\" region was slow, and list what the on-call engineer should check.\n]]
local bodies, run, sent = {}, os.time(), 0
for i = 1, 199 do
  local prompt = sentence:rep(math.floor((@SIZE@ - 100) / #sentence)) .. ("?"):rep(i)
  bodies[i] = '{"messages":[{"role":"user","content":"' .. prompt .. '"}],"model":"m1"}'
end
request = function()
  sent = sent + 1
  local body = bodies[sent % #bodies + 1]
  return head:format(run, sent, sent, sent % 512, #body) .. body
end
done = function(s)
  local e = s.errors
  io.write(string.format("RESULT %d %d\n", s.requests, e.connect + e.read + e.write + e.timeout + e.status))
end
"""


def sdk_script(key: str, prompt_bytes: int) -> str:
    return (
        WRK.replace("@HEAD@", json.dumps(SDK_HEAD)).replace("@KEY@", key).replace("@SIZE@", str(prompt_bytes))
    )


@contextmanager
def shipped_profile(
    folder: Path, certs: Path, backend: int, key: str, workers: int, quota: bool
) -> Iterator[tuple[Path, int, dict[str, str]]]:
    """Write the profile's files and keep its overlay fresh. Yield its file, port and environment."""
    for name in ("grid", "certs", "public", "affinity"):
        (folder / name).mkdir(parents=True)
    for target, source in (("certs", "client"), ("public", "localhost")):
        for ending in ("crt", "key"):
            (folder / target / f"tls.{ending}").symlink_to(certs / f"{source}.{ending}")
    (folder / "certs/ca.crt").symlink_to(certs / "test-ca.crt")
    (folder / "affinity/value").write_text(secrets.token_hex(32))
    keys = [{"sha256": hashlib.sha256(key.encode()).hexdigest(), "tenant": "demo"}]
    (folder / "api-keys.json").write_text(json.dumps({"keys": keys}))
    hops = [topologies.hop(f"gateway-{s}", s, f"127.0.0.1:{backend}") | {"sni": "localhost"} for s in _SITES]
    (folder / "grid/topology.json").write_bytes(topologies.topology(*hops))
    port = free_port()
    (folder / "praxis.yaml").write_text(json.dumps(_config(port, workers, quota)))
    environ = {f"{name.upper()}_DIR": str(folder / name) for name in ("grid", "certs", "public", "affinity")}
    with _renewed(folder / "grid/grid-config.json"):
        yield (
            folder / "praxis.yaml",
            port,
            environ | {"GRID_GATEWAY": "edge-us-east", "GRID_SITE": "edge-us-east"},
        )


def _config(port: int, workers: int, quota: bool) -> dict[str, object]:
    config = yaml.safe_load(PROFILE.read_text())
    config["listeners"][0]["address"] = f"127.0.0.1:{port}"
    admin = config["admin"]
    admin["address"], admin["readiness_address"], admin["status"]["address"] = (
        f"127.0.0.1:{free_port()}" for _ in range(3)
    )
    for chain in config["filter_chains"]:
        for entry in chain["filters"]:
            if entry["filter"] == "rate_limit":
                entry |= {"rate": 1_000_000, "burst": 1_000_000}
        if quota and chain["name"] == "admit":
            chain["filters"].append({"filter": "quota", "default": {"tokens": 10**12}})
    config["runtime"]["threads"] = workers
    return config


@contextmanager
def _renewed(file: Path) -> Iterator[None]:
    candidates = [overlays.candidate(site, name="m1", rank=rank) for rank, site in enumerate(_SITES)]
    revisions, done = itertools.count(1), Event()

    def write() -> None:
        overlays.put(file, overlays.current(candidates, next(revisions)))

    def renew() -> None:
        while not done.wait(_RENEW_S):
            write()

    write()
    thread = Thread(target=renew)
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()

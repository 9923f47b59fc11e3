"""Simulator settings from flags and environment variables."""

import argparse
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Literal, get_args

from forge.durations import duration_in
from praxis_frozen import Frozen
from praxis_version import VERSION

Mode = Literal["echo", "random"]
MetricSet = Literal["vllm", "all"]
StreamHeaders = Literal["first-token", "early"]
_CHOICES = {"mode": get_args(Mode), "metrics": get_args(MetricSet), "stream_headers": get_args(StreamHeaders)}


class Settings(Frozen):
    """Simulator settings; `_HELP` describes each field.

    The token is `bearer` or the content of `bearer_file`. With neither, requests need no authentication.
    """

    host: str = "127.0.0.1"
    port: int = 8000
    admin_host: str = "127.0.0.1"
    admin_port: int = 8001
    provider: str = "sim"
    instance: str = "sim-0"
    pool: str = "sim"
    models: tuple[str, ...] = ("sim-model",)
    bearer: str | None = None
    bearer_file: str | None = None
    api_key_header: str | None = None
    mode: Mode = "echo"
    seed: int = 0
    ttft_ms: float = 30.0
    itl_ms: float = 5.0
    prefill_us: float = 0.0
    jitter: float = 0.1
    load_factor: float = 1.0
    running: int = 8
    waiting: int | None = 64
    kv_blocks: int = 2048
    block_tokens: int = 16
    tokens: int = 32
    metrics: MetricSet = "vllm"
    stream_headers: StreamHeaders = "first-token"
    batch_tokens: int = 0


_HELP = {
    "host": "address of the API",
    "port": "port of the API, 0 for any",
    "admin_host": "address of the admin API",
    "admin_port": "port of the admin API, 0 for any",
    "provider": "value of x-sim-provider",
    "instance": "value of x-sim-instance",
    "metrics": "publish only vLLM's metrics, or also llm-d's and praxis_sim_*",
    "pool": "pool name in llm-d's metrics, with --metrics all",
    "models": "models served, separated by commas",
    "bearer_file": "file that holds the expected bearer token",
    "api_key_header": "expect the token in this header, such as x-api-key, instead of Authorization",
    "mode": "echo the prompt or generate random text",
    "seed": "random seed for text and latency",
    "ttft_ms": "time to first token on an idle server",
    "itl_ms": "time between tokens on an idle server",
    "prefill_us": "extra time to first token per uncached prompt token",
    "batch_tokens": "tokens in a step that running requests share, as in vLLM; 0 for no shared steps",
    "jitter": "maximum relative latency deviation, 0..1",
    "load_factor": "latency multiplier at full capacity",
    "running": "requests served at once",
    "waiting": "requests queued before 429, or `unlimited` as in vLLM",
    "stream_headers": "send a stream's headers with its first token, or before it queues as in vLLM",
    "kv_blocks": "blocks of the KV cache",
    "block_tokens": "tokens in a block",
    "tokens": "completion length in random mode",
}
"""The `--help` text of each setting. The bearer token has no flag, since other users can see argv."""

_EPILOG = """\
Each flag has a variable: PRAXIS_SIM_TTFT_MS for --ttft-ms. Set the bearer token in PRAXIS_SIM_BEARER.

Inject faults at run time:
  curl -X PUT localhost:8001/faults/slow -d '{"factor": 20}'
  curl -X PUT localhost:8001/faults/error -d '{"status": 503, "requests": 3}'
  curl -X DELETE localhost:8001/faults
Other faults: down, hang, reset, malformed, capacity, unhealthy.
"""

_MAX_MS = 3_600_000
_BOUNDS: Mapping[str, tuple[float, float]] = {
    "port": (0, 65_535),
    "admin_port": (0, 65_535),
    "ttft_ms": (0, _MAX_MS),
    "itl_ms": (0, _MAX_MS),
    "prefill_us": (0, _MAX_MS * 1000),
    "batch_tokens": (0, 1_000_000),
    "jitter": (0, 1),
    "load_factor": (1, 1000),
    "running": (1, 1_000_000),
    "waiting": (0, 1_000_000),
    "kv_blocks": (1, 1_000_000_000),
    "block_tokens": (1, 1_000_000),
    "tokens": (1, 1_000_000),
}
"""The smallest and largest allowed value of each numeric simulator setting, except `seed`."""


def parse(argv: Sequence[str], environ: Mapping[str, str]) -> Settings:
    """Parse flags, each with an environment fallback (`--ttft-ms`, `PRAXIS_SIM_TTFT_MS`).

    Addresses default to POD_IP, so that simulators can share a machine. Without it the API binds 0.0.0.0 and
    the admin API loopback. Invalid input exits with a usage message.
    """
    pod = environ.get("POD_IP") or None
    base = replace(
        Settings(),
        host=pod or "0.0.0.0",  # noqa: S104  # a pod has its own network
        admin_host=pod or "127.0.0.1",
        instance=environ.get("HOSTNAME") or Settings().instance,
    )
    parser = argparse.ArgumentParser(
        "praxis-sim",
        description="OpenAI-compatible inference simulator.",
        epilog=_EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--version", action="version", version=f"%(prog)s {VERSION}")
    for name, text in _HELP.items():
        default = getattr(base, name)
        kind: Callable[[str], object] = type(default) if isinstance(default, int | float) else str
        if name == "waiting":
            kind = queue_length
        elif name.endswith(("_ms", "_us")):
            kind = partial(_duration, name.rpartition("_")[2])
        shown = ",".join(default) if isinstance(default, tuple) else default
        chosen = _variable(environ, name, shown)
        choices = _CHOICES.get(name)
        help_text = text if default is None else f"{text} (%(default)s)"
        parser.add_argument(
            f"--{name.replace('_', '-')}", default=chosen, type=kind, help=help_text, choices=choices
        )
    found = vars(parser.parse_args(argv))
    found["models"] = tuple(model.strip() for model in found["models"].split(",") if model.strip())
    if not found["models"]:
        parser.error("--models: name at least one model")
    for name, allowed in _CHOICES.items():
        if found[name] not in allowed:  # argparse does not validate defaults from the environment
            parser.error(f"--{name}: {found[name]!r} is not one of {', '.join(allowed)}")
    for name, (least, most) in _BOUNDS.items():
        if found[name] is not None and not least <= found[name] <= most:
            parser.error(f"--{name.replace('_', '-')}: {found[name]} is not within {least}..{most}")
    return Settings(**found, bearer=environ.get("PRAXIS_SIM_BEARER") or None)


def _duration(unit: str, text: str) -> float:
    try:
        return duration_in(unit, text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def queue_length(text: str) -> int | None:
    """Parse `--waiting` as a number, or None for `unlimited`.

    argparse puts this function's name in its error.
    """
    return None if text == "unlimited" else int(text)


def _variable(environ: Mapping[str, str], name: str, otherwise: object) -> object:
    """Return the environment variable `PRAXIS_SIM_<NAME>`, or *otherwise* if it is unset.

    A `tcp://` or `udp://` value counts as unset, because Kubernetes injects those for a Service named
    praxis-sim.
    """
    found = environ.get(f"PRAXIS_SIM_{name.upper()}")
    return otherwise if found is None or found.startswith(("tcp://", "udp://")) else found

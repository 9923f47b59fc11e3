"""Send a benchmark run's requests on schedule, without waiting for answers, and record the outcomes."""

import asyncio
import json
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import aiohttp

from e2e.bench.stats import Outcome, Run
from e2e.bench.workloads import Request
from e2e.lab.grid_lab import PUBLIC_NAME


@dataclass(frozen=True, slots=True)
class Client:
    """Sends a benchmark's requests on schedule, and times the answers.

    Attributes:
        edges: The base URLs of the edges.
        shared: The URL of the model server to which outside load is sent directly, bypassing the edges.
        began: The monotonic time, in seconds, at which the run started.
    """

    http: aiohttp.ClientSession
    keys: Mapping[str, str]
    run: Run
    edges: Sequence[str]
    shared: str
    began: float

    async def play(self) -> None:
        async with asyncio.TaskGroup() as group:
            for number, request in enumerate(self.run.schedule.requests):
                if (wait := request.at - self._now()) > 0:
                    await asyncio.sleep(wait)
                group.create_task(self._ask(number, request))

    def _now(self) -> float:
        return time.monotonic() - self.began

    async def _ask(self, number: int, request: Request) -> None:
        """Send one benchmark request and record its outcome, unless it is load that bypasses the edges.

        The next edge is tried only if no connection opens. A request that was sent is never repeated.
        """
        at = self._now()
        outcome = Outcome(at, max(0.0, at - request.at), request.edge or 0, request.tenant)
        urls = [self.shared] if request.edge is None else self.edges
        for step in range(len(urls)):
            outcome.edge = ((request.edge or 0) + step) % len(urls)
            try:
                outcome.error = await self._stream(urls[outcome.edge], number, request, outcome)
            except aiohttp.ClientConnectorError:
                outcome.error = "no connection"
                continue
            except (aiohttp.ClientError, TimeoutError) as error:
                outcome.error = "timeout" if isinstance(error, TimeoutError) else "connection lost"
            break
        outcome.ended = self._now()
        if request.edge is not None:
            self.run.outcomes.append(outcome)

    async def _stream(self, url: str, number: int, request: Request, outcome: Outcome) -> str:
        """Stream one chat completion into *outcome*, and return its error, or "" if it completed."""
        body = {
            "model": self.run.name,
            "messages": [{"role": role, "content": text} for role, text in request.messages],
            "max_tokens": request.max_tokens,
            "stream": True,
            "stream_options": {"include_usage": True},
        }
        # The simulator seeds its latency jitter with the request ID, so every arm gets the same jitter.
        headers = {"X-Request-ID": f"{self.run.workload.name}-{self.run.seed}-{number}"}
        if self.run.arm == "grid":
            headers["Authorization"] = f"Bearer {self.keys[request.tenant]}"
        name = PUBLIC_NAME if url.startswith("https") else None
        async with self.http.post(
            f"{url}/v1/chat/completions", json=body, headers=headers, server_hostname=name
        ) as response:
            if response.status != 200:
                await response.read()
                outcome.retry_after = "Retry-After" in response.headers
                return f"status {response.status}"
            error = "stream cut"
            async for line in response.content:
                if line.startswith(b"data: [DONE]"):
                    error = ""
                elif outcome.first_token is None and b'"content"' in line:
                    outcome.first_token = self._now() - outcome.at
                    fingerprint = json.loads(line[5:]).get("system_fingerprint") or ""  # a router may drop it
                    outcome.server = fingerprint.removeprefix("praxis-sim-")
                elif b'"cached_tokens"' in line:
                    usage = json.loads(line[5:])["usage"]
                    outcome.prompt_tokens = usage["prompt_tokens"]
                    outcome.cached_tokens = usage["prompt_tokens_details"]["cached_tokens"]
            return error

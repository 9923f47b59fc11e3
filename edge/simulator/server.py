"""HTTP handlers of the simulated OpenAI API.

A request passes the `hang` and `error` faults, authentication and the queue before tokens are generated. One
`finally` block counts and logs it however it ends.
"""

import asyncio
import re
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from pathlib import Path

from aiohttp import web

from edge.simulator import openai_api, tokens
from edge.simulator.bearer import BearerAuth
from edge.simulator.faults import Fault, FaultInjector
from edge.simulator.latency import LatencyModel
from edge.simulator.load import LoadModel
from edge.simulator.metrics import SimMetrics
from edge.simulator.openai_api import Api, ApiError, GenerationRequest, ResponseMetadata
from edge.simulator.queue import RequestQueue
from edge.simulator.request_log import RequestRecord, log_request
from edge.simulator.settings import Settings
from edge.simulator.writer import Completion, CompletionWriter, ConnectionAborted
from grid.telemetry.metrics import CONTENT_TYPE

_MAX_BODY = 8 * 1024 * 1024
_UNPRINTABLE = re.compile(r"[^\x20-\x7e]")

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
type ApiHandler = Callable[[web.Request, RequestRecord], Awaitable[web.StreamResponse]]


@dataclass(slots=True)
class Simulator:
    """The simulated model server. `now` returns monotonic seconds and `wall` Unix seconds."""

    settings: Settings
    now: Callable[[], float]
    wall: Callable[[], float]
    faults: FaultInjector = field(init=False)
    load: LoadModel = field(init=False)
    queue: RequestQueue = field(init=False)
    metrics: SimMetrics = field(init=False)
    latency: LatencyModel = field(init=False)
    bearer: BearerAuth = field(init=False)

    def __post_init__(self) -> None:
        settings = self.settings
        self.faults = FaultInjector(settings.seed)
        self.load = LoadModel(settings.running, settings.waiting, settings.kv_blocks, settings.block_tokens)
        self.queue = RequestQueue(self.load)
        self.metrics = SimMetrics(settings, self.load)
        self.latency = LatencyModel(settings, self.faults, self.load, self.metrics, self.now)
        self.bearer = BearerAuth(
            settings.bearer, Path(settings.bearer_file) if settings.bearer_file else None
        )

    def app(self) -> web.Application:
        app = web.Application(client_max_size=_MAX_BODY, middlewares=[self._openai_errors])
        app.router.add_post("/v1/chat/completions", self._api(lambda r, s: self._generate(r, s, "chat")))
        app.router.add_post("/v1/completions", self._api(lambda r, s: self._generate(r, s, "completion")))
        app.router.add_post("/v1/embeddings", self._api(self._embeddings))
        app.router.add_get("/v1/models", self._api(self._models))
        app.router.add_get("/health", self._health)
        app.router.add_get("/metrics", self._scrape)
        return app

    @web.middleware
    async def _openai_errors(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Report an unknown path or method as an OpenAI-style error."""
        try:
            return await handler(request)
        except web.HTTPClientError as error:
            body = openai_api.error(
                error.status, f"{error.reason}: {request.path[:256]}", "invalid_request_error"
            )
            allow = {"Allow": error.headers["Allow"]} if "Allow" in error.headers else {}
            return _json(error.status, body, self._identity_headers(_request_id(request)) | allow)

    def apply_capacity_fault(self) -> None:
        """Set how many requests run at once, from the `capacity` fault or else from the settings."""
        fault = self.faults.active("capacity", self.now())
        self.queue.resize(self.settings.running if fault is None else fault.running)

    async def _health(self, _: web.Request) -> web.StreamResponse:
        error = await self._global_fault()
        if error is not None or self.faults.active("unhealthy", self.now()):
            return _json(
                error.status if error else 503, b'{"status":"unhealthy"}', self._identity_headers("-")
            )
        return _json(200, b'{"status":"ok"}', self._identity_headers("-"))

    async def _scrape(self, _: web.Request) -> web.StreamResponse:
        error = await self._global_fault()
        if error is not None:
            return _json(error.status, b"{}", self._identity_headers("-"))
        return web.Response(body=self.metrics.metrics.scrape(), headers={"Content-Type": CONTENT_TYPE})

    async def _global_fault(self) -> Fault | None:
        """Apply the injected faults that also affect `/health` and `/metrics`, those with `scope: all`.

        With such a `hang` fault this never returns. Otherwise it returns such an `error` fault, or None.
        """
        hang, error = self.faults.active("hang", self.now()), self.faults.active("error", self.now())
        if hang is not None and hang.scope == "all":
            await asyncio.Event().wait()
        return error if error is not None and error.scope == "all" else None

    def _api(self, handle: ApiHandler) -> Handler:
        async def serve(request: web.Request) -> web.StreamResponse:
            record = RequestRecord(_request_id(request), request.path, self.now())
            try:
                await self._early_faults(record)
                if not self._is_authorized(request):
                    raise ApiError(401, "a valid bearer token is required", "invalid_api_key")
                return await handle(request, record)
            except ApiError as refused:
                return self._refuse(refused, record)
            except web.HTTPRequestEntityTooLarge:
                why = f"the body must not exceed {_MAX_BODY} bytes"
                return self._refuse(ApiError(413, why, "invalid_request_error"), record)
            except ConnectionAborted:
                return web.Response()  # never sent: the connection is closed
            except asyncio.CancelledError, ConnectionError:
                record.outcome = record.outcome if record.fault else "gone"
                raise
            finally:
                self.latency.finish(record)
                log_request(record, self.now() - record.started, self.metrics, self.settings)

        return serve

    def _is_authorized(self, request: web.Request) -> bool:
        if header := self.settings.api_key_header:
            return self.bearer.allows(f"Bearer {request.headers.get(header, '')}")
        return self.bearer.allows(request.headers.get("Authorization", ""))

    async def _early_faults(self, record: RequestRecord) -> None:
        if self.faults.trigger("hang", record.request_id, self.now()):
            record.mark_fault("hang", "hung")
            await asyncio.Event().wait()
        error = self.faults.trigger("error", record.request_id, self.now())
        if error is not None:
            record.mark_fault("error", "error")
            raise ApiError(
                error.status, "a simulated failure", "simulated_error", retry_after=error.retry_after
            )

    def _refuse(self, refused: ApiError, record: RequestRecord) -> web.StreamResponse:
        record.status = refused.status
        record.outcome = record.outcome if record.fault else "refused"
        body = openai_api.error(refused.status, refused.message, refused.code, refused.param)
        headers = self._identity_headers(record.request_id)
        if refused.status in {429, 503}:
            headers["Retry-After"] = str(1 if refused.retry_after is None else refused.retry_after)
        return _json(refused.status, body, headers)

    async def _models(self, _: web.Request, record: RequestRecord) -> web.StreamResponse:
        listed = openai_api.models(self.settings.models, int(self.wall()), self.settings.provider)
        return _json(200, listed, self._identity_headers(record.request_id))

    async def _embeddings(self, request: web.Request, record: RequestRecord) -> web.StreamResponse:
        params = openai_api.read_embed(await request.read())
        self._check_model(params.model, record)
        texts = params.texts()
        record.tokens_in = sum(len(tokens.split(text)) for text in texts)
        async with self.queue.slot():
            await self.latency.first_token(record, record.tokens_in)
            seed = self.settings.seed
            vectors = [tokens.embed(seed, params.model, text, params.length) for text in texts]
        return _json(
            200,
            openai_api.embeddings(params, vectors, record.tokens_in),
            self._identity_headers(record.request_id),
        )

    async def _generate(self, request: web.Request, record: RequestRecord, api: Api) -> web.StreamResponse:
        params = openai_api.read_generate(await request.read(), api)
        self._check_model(params.model, record)
        prompt = tokens.split(params.full_prompt(api))
        record.tokens_in = len(prompt)
        text, finish = self._text(params, api)
        record.finish_reason = finish
        self.apply_capacity_fault()
        headers = self._identity_headers(record.request_id)
        writer = CompletionWriter(self.latency, self.faults, request, record, headers)
        early = params.stream and self.settings.stream_headers == "early"
        async with self.queue.slot(writer.open_stream if early else None) as number:
            self.metrics.queued.observe(self.now() - record.started, params.model)
            self.load.hold(number, len(prompt) + len(text))
            size = self.settings.block_tokens
            cached = self.load.look_up(tokens.blocks(prompt, size, params.model), len(prompt) % size)
            await self.latency.first_token(record, len(prompt) - cached)
            metadata = ResponseMetadata(api, params.model, self.settings.instance, number, int(self.wall()))
            answer = Completion(metadata, text, finish, cached)
            return await (writer.stream(params, answer) if params.stream else writer.write_json(answer))

    def _check_model(self, model: str, record: RequestRecord) -> None:
        if model not in self.settings.models:
            raise ApiError(404, f"The model `{model[:256]}` does not exist.", "model_not_found", "model")
        record.model = model

    def _text(self, params: GenerationRequest, api: Api) -> tuple[list[str], str]:
        """Return the completion's tokens and finish reason."""
        if self.settings.mode == "echo":
            output = tokens.split(params.question(api)) or ["."]
        else:
            output = tokens.random_tokens(
                self.settings.seed, params.model, params.full_prompt(api), self.settings.tokens
            )
        if params.limit is not None and len(output) > params.limit:
            return output[: params.limit], "length"
        return output, "stop"

    def _identity_headers(self, request_id: str) -> dict[str, str]:
        return {
            "x-sim-provider": self.settings.provider,
            "x-sim-instance": self.settings.instance,
            "x-request-id": request_id,
        }


def _request_id(request: web.Request) -> str:
    """Return the `x-request-id` header, or else `x-ai-provider-request-id`, or else `-`.

    Unprintable characters become `?`, and the ID is cut to 128 characters.
    """
    given = request.headers.get("x-request-id") or request.headers.get("x-ai-provider-request-id") or "-"
    return _UNPRINTABLE.sub("?", given)[:128]


def _json(status: int, body: bytes, headers: dict[str, str]) -> web.Response:
    return web.Response(status=status, body=body, headers={**headers, "Content-Type": "application/json"})

"""Simulator metrics, under vLLM's names.

`--metrics all` adds llm-d's names, and `praxis_sim_*` gauges that need no quantile or rate computation.
"""

from collections import deque

from edge.simulator.load import LoadModel
from edge.simulator.settings import Settings
from grid.telemetry.metrics import Label, Metrics, Reading

_RECENT = 512  # window of the p99 and error gauges: enough to rank, small enough to move within a minute


class SimMetrics:
    """The simulator's Prometheus metrics: request counters, histograms and gauges of the current load."""

    def __init__(self, settings: Settings, load: LoadModel) -> None:
        self.metrics = registry = Metrics()
        model = Label("model_name", set(settings.models))
        reason = Label("finished_reason", {"stop", "length", "abort"})
        self._settings, self._load = settings, load
        self._latencies: deque[float] = deque(maxlen=_RECENT)
        self._failures: deque[bool] = deque(maxlen=_RECENT)

        self.prompt_tokens = registry.counter("vllm:prompt_tokens_total", "Prompt tokens processed.", model)
        self.generated = registry.counter("vllm:generation_tokens_total", "Tokens generated.", model)
        self.finished = registry.counter("vllm:request_success_total", "Requests finished.", model, reason)
        self.first_token = registry.histogram(
            "vllm:time_to_first_token_seconds", "Time to first token.", model
        )
        self.inter_token = registry.histogram(
            "vllm:inter_token_latency_seconds", "Time between tokens.", model
        )
        self.queued = registry.histogram("vllm:request_queue_time_seconds", "Time spent in the queue.", model)
        self.request_latency = registry.histogram(
            "vllm:e2e_request_latency_seconds", "End-to-end request latency.", model
        )

        first = (settings.models[0],)
        registry.gauge(
            "vllm:num_requests_running", "Running requests.", model, read=lambda: {first: load.running}
        )
        registry.gauge(
            "vllm:num_requests_waiting", "Queued requests.", model, read=lambda: {first: load.waiting}
        )
        registry.gauge(
            "vllm:kv_cache_usage_perc", "KV cache in use, 0..1.", model, read=lambda: {first: load.kv}
        )
        if settings.metrics == "all":
            self._add_extra_gauges(model)
            return
        registry.counter(
            "vllm:prefix_cache_queries_total", "Tokens looked up.", model, read=lambda: {first: load.queries}
        )
        registry.counter(
            "vllm:prefix_cache_hits_total", "Tokens found.", model, read=lambda: {first: load.hits}
        )

    def _add_extra_gauges(self, model: Label) -> None:
        settings, load, registry = self._settings, self._load, self.metrics

        def gauge(name: str, help_: str, read: Reading, *labels: Label) -> None:
            registry.gauge(name, help_, *labels, read=read)

        def constant(value: float) -> Reading:
            return lambda: {(name,): value for name in settings.models[:1]}

        first, pool = settings.models[0], Label("name", {settings.pool})
        gauge(
            "vllm:gpu_cache_usage_perc", "KV cache in use (former name).", lambda: {(first,): load.kv}, model
        )
        gauge(
            "vllm:prefix_cache_queries",
            "Prefix cache lookups, in tokens.",
            lambda: {(first,): load.queries},
            model,
        )
        gauge("vllm:prefix_cache_hits", "Prefix cache hits, in tokens.", lambda: {(first,): load.hits}, model)
        gauge("vllm:cache_config_num_blocks", "Blocks of the KV cache.", constant(settings.kv_blocks), model)
        for prefix, ready in (("llm_d_router_epp", "ready_endpoints"), ("inference_pool", "ready_pods")):
            gauge(
                f"{prefix}_average_queue_size",
                "Queued requests.",
                lambda: {(settings.pool,): load.waiting},
                pool,
            )
            gauge(
                f"{prefix}_average_kv_cache_utilization",
                "KV in use.",
                lambda: {(settings.pool,): load.kv},
                pool,
            )
            gauge(f"{prefix}_{ready}", "Ready endpoints.", lambda: {(settings.pool,): 1.0}, pool)
        gauge("praxis_sim_queue_ratio", "Fraction of the queue in use.", lambda: {(): self._queue()})
        gauge("praxis_sim_kv_ratio", "KV cache in use.", lambda: {(): load.kv})
        gauge("praxis_sim_prefix_hit_ratio", "Prefix cache hit ratio.", lambda: {(): self._hit_ratio()})
        gauge(
            "praxis_sim_latency_p99_milliseconds",
            "P99 latency of recent requests.",
            lambda: {(): self._p99_ms()},
        )
        gauge(
            "praxis_sim_error_ratio", "Failure ratio of recent requests.", lambda: {(): self._error_ratio()}
        )

    def record_request(self, seconds: float, *, failed: bool) -> None:
        """Record a finished request's duration and outcome, for the p99 latency and error ratio gauges."""
        self._latencies.append(seconds)
        self._failures.append(failed)

    def _queue(self) -> float:
        return min(1.0, self._load.waiting / self._settings.waiting) if self._settings.waiting else 0.0

    def _hit_ratio(self) -> float:
        return self._load.hits / self._load.queries if self._load.queries else 0.0

    def _p99_ms(self) -> float:
        recent = sorted(self._latencies)
        return recent[min(len(recent) - 1, int(len(recent) * 0.99))] * 1000 if recent else 0.0

    def _error_ratio(self) -> float:
        return sum(self._failures) / len(self._failures) if self._failures else 0.0

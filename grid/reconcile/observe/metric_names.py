"""The Prometheus metric names that known inference engines use for each load signal.

Each list is in order of preference. An entry may select by label.
"""


def _vllm(name: str) -> tuple[str, ...]:
    """Return the names of a vLLM metric: the plain one, and the two forms that it has under Ray.

    Ray adds a prefix, and newer versions of Ray replace the colon.
    """
    return f"vllm:{name}", f"ray_vllm_{name}", f"ray_vllm:{name}"


QUEUE_RATIOS = ("praxis_sim_queue_ratio",)
POOL_QUEUES = (
    "llm_d_epp_average_queue_size",
    "llm_d_router_epp_average_queue_size",
    "inference_pool_average_queue_size",
)
QUEUE_COUNTS = (
    *POOL_QUEUES,
    *_vllm("num_requests_waiting"),
    "sglang:num_queue_reqs",
    "sglang_num_queue_reqs",
    "tgi_queue_size",
    "llamacpp:requests_deferred",
    "trtllm_num_requests_waiting",
    'nv_trt_llm_request_metrics{request_type="waiting"}',
)
POOL_RUNNING = (
    "llm_d_epp_average_running_requests",
    "llm_d_router_epp_average_running_requests",
    "inference_pool_average_running_requests",
)
RUNNING = (
    *POOL_RUNNING,
    *_vllm("num_requests_running"),
    "sglang:num_running_reqs",
    "sglang_num_running_reqs",
    "tgi_batch_current_size",
    "llamacpp:requests_processing",
    "trtllm_num_requests_running",
    'nv_trt_llm_request_metrics{request_type="scheduled"}',
)
KV = (
    "llm_d_epp_average_kv_cache_utilization",
    "llm_d_router_epp_average_kv_cache_utilization",
    "inference_pool_average_kv_cache_utilization",
    *_vllm("kv_cache_usage_perc"),
    *_vllm("gpu_cache_usage_perc"),
    "sglang:token_usage",
    "sglang_token_usage",
    "trtllm_kv_cache_utilization",
    'nv_trt_llm_kv_cache_block_metrics{kv_cache_block_type="fraction"}',
)
PREFIX_RATIOS = (
    "praxis_sim_prefix_hit_ratio",
    *_vllm("gpu_prefix_cache_hit_rate"),
    "sglang:cache_hit_rate",
    "sglang_cache_hit_rate",
    "trtllm_kv_cache_hit_rate",
)
PREFIX_COUNTS = (
    *zip(_vllm("prefix_cache_hits_total"), _vllm("prefix_cache_queries_total"), strict=True),
    *zip(_vllm("prefix_cache_hits"), _vllm("prefix_cache_queries"), strict=True),
)
P99_MS = ("praxis_sim_latency_p99_milliseconds",)
# Request latency in seconds. Pool metrics take precedence over engine metrics, and new names over old.
DURATIONS = (
    "llm_d_epp_request_duration_seconds",
    "llm_d_router_epp_request_duration_seconds",
    "inference_objective_request_duration_seconds",
    "inference_model_request_duration_seconds",
    *_vllm("e2e_request_latency_seconds"),
    "sglang:e2e_request_latency_seconds",
    "sglang_e2e_request_latency_seconds",
    "tgi_request_duration",
    "trtllm_e2e_request_latency_seconds",
)
ERRORS = ("praxis_sim_error_ratio",)
READY = ("llm_d_epp_ready_endpoints", "llm_d_router_epp_ready_endpoints", "inference_pool_ready_pods")
# trtllm-serve shows the metric STARTED from its start, but SERVED and its load gauges only once it has run a
# request. A page with STARTED and without SERVED therefore means an idle server.
STARTED, SERVED = "trtllm_model_config_info", "trtllm_request_success_total"
BUILT_IN = (
    STARTED,
    SERVED,
    *QUEUE_RATIOS,
    *QUEUE_COUNTS,
    *RUNNING,
    *KV,
    *PREFIX_RATIOS,
    *(name for pair in PREFIX_COUNTS for name in pair),
    *P99_MS,
    *ERRORS,
    *READY,
)

"""Selectors in signalNames, and the engines whose metrics need labels or have a prefix."""

import pytest

from grid.crd.metric_selectors import parse_selector
from grid.crd.provider import MetricsConfig, read_provider
from grid.reconcile.observe.metrics_parser import read_exposition
from grid.reconcile.provider_settings import spec_warnings
from tests.grid.kit.resources import provider

TRITON = """\
nv_trt_llm_request_metrics{model="m",request_type="waiting",version="1"} 2
nv_trt_llm_request_metrics{model="m",request_type="scheduled",version="1"} 3
nv_trt_llm_request_metrics{model="m",request_type="max",version="1"} 512
nv_trt_llm_kv_cache_block_metrics{kv_cache_block_type="fraction",model="m",version="1"} 0.5
nv_trt_llm_kv_cache_block_metrics{kv_cache_block_type="max",model="m",version="1"} 6239
"""
TRTLLM = """\
trtllm_num_requests_waiting{engine_type="pytorch",model_name="m"} 2
trtllm_num_requests_running{engine_type="pytorch",model_name="m"} 3
trtllm_kv_cache_utilization{dp_rank="0",model_name="m"} 0.25
trtllm_kv_cache_utilization{dp_rank="1",model_name="m"} 0.75
"""
RAY = """\
ray_vllm_num_requests_waiting{ReplicaId="a",WorkerId="1",model_name="m"} 2
ray_vllm_num_requests_running{ReplicaId="a",WorkerId="1",model_name="m"} 2
ray_vllm_num_requests_running{ReplicaId="b",WorkerId="2",model_name="m"} 1
ray_vllm_kv_cache_usage_perc{ReplicaId="a",WorkerId="1",model_name="m"} 1
ray_vllm_kv_cache_usage_perc{ReplicaId="b",WorkerId="2",model_name="m"} 0
"""


def read(page, capacity=8, **names):
    config = MetricsConfig.model_validate({"queueCapacity": capacity, "signalNames": names})
    return read_exposition(page.encode(), config)


@pytest.mark.parametrize(
    "page", [TRITON, TRTLLM, RAY, RAY.replace("vllm_", "vllm:")], ids=["Triton", "trtllm", "Ray", "older Ray"]
)
def test_engines_are_detected(page):
    found = read(page)
    assert (found.signals.queue, found.signals.kv_cache, found.waiting, found.running) == (0.25, 0.5, 2, 3)


def test_a_ray_counter_under_two_names_counts_once():
    totals = {"hits": 1, "queries": 4}
    page = "".join(
        f"ray_vllm_prefix_cache_{k}{end} {n}\n" for k, n in totals.items() for end in ("", "_total")
    )
    assert read(page).prefix_counts == (1, 4)


@pytest.mark.parametrize(("more", "queue"), [("", 0), ("trtllm_request_success_total 1\n", None)])
def test_trtllm_without_load_gauges_is_idle_only_before_its_first_request(more, queue):
    assert read('trtllm_model_config_info{model="m"} 1\n' + more).signals.queue == queue


@pytest.mark.parametrize(
    ("selector", "waiting"),
    [
        ("q", 15),
        ("q{}", 15),
        ('q{state="waiting"}', 3),
        ("q{state=waiting}", 3),
        (' q { state = "waiting" , model != "a" , } ', 2),
        ('q{state=""}', 8),
        (r'q{model="b,\"}"}', 2),
        ('q{state="other"}', None),
        ('q{state=~"w.*"}', None),
    ],
)
def test_a_selector_picks_series(selector, waiting):
    page = 'q{state="waiting",model="a"} 1\nq{state="waiting",model="b,\\"}"} 2\nq{state="max"} 4\nq 8\n'
    assert read(page, queueDepth=selector).waiting == waiting


def test_a_known_count_stays_a_count_with_a_selector():
    found = read(TRITON, None, queueDepth="nv_trt_llm_request_metrics{request_type=waiting}")
    assert found.signals.queue == read(TRITON, None).signals.queue < 1


def test_a_histogram_can_be_selected():
    page = "".join(
        f't_seconds_bucket{{op="{op}",le="{le}"}} {n}\n'
        for op, n in (("a", 1), ("b", 9))
        for le in ("1", "+Inf")
    )
    assert read(page, latencyP99Ms='t_seconds{op="a"}').buckets == ((1000, 1), (float("inf"), 1))


@pytest.mark.parametrize(
    "text", ["q{", '{a="b"}', 'q{a="b" c="d"}', "q{a}", 'q{a=~"b"}', "a b", "q{" + " " * 10**5], ids=len
)
def test_an_invalid_selector_is_reported(text):
    assert parse_selector(text) is None
    (warning,) = spec_warnings(read_provider(provider(metricsConfig={"signalNames": {"queueDepth": text}})))
    assert warning.startswith("metricsConfig.signalNames.queueDepth must have the form")

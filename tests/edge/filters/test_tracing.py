"""The `tracing` filter, alone and in a real gateway that exports to an OTLP/HTTP receiver."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from hashlib import sha256
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Event, Thread

import httpx
import pytest
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

from edge.chain import Exchange, McpMessage, Reply, Request
from edge.config.problems import ConfigRejected
from edge.filters.tracing.attributes import describe
from edge.wire.faults import End
from edge.wire.handler import Peer
from tests.edge.kit.exchanges import StillClock, exchange, request
from tests.edge.kit.gateway_process import gateway_process, until
from tests.edge.kit.in_process_gateway import built, write
from tests.kit.ports import dead_port, free_port

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"
ENDPOINT = "http://127.0.0.1:1/v1/traces"  # only validated


class Receiver(ThreadingHTTPServer):
    """The collector and the model server. Exports wait for `accepting`."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.exports, self.parents, self.authorizations = [], [], set()
        self.status, self.accepting = 200, Event()
        self.accepting.set()

    def spans(self):
        decoded = map(ExportTraceServiceRequest.FromString, self.exports)
        return [s for e in decoded for r in e.resource_spans for scope in r.scope_spans for s in scope.spans]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body, server = self.rfile.read(int(self.headers["content-length"])), self.server
        if self.path == "/v1/traces":
            server.exports.append(body)
            server.authorizations.add(self.headers["authorization"])
            server.accepting.wait(60)
            status, answer = server.status, b""
        else:
            server.parents.append(self.headers["traceparent"])
            status, answer = (
                200,
                b'{"text":"private answer","usage":{"prompt_tokens":7,"completion_tokens":9}}',
            )
        self.send_response(status)
        self.send_header("content-length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    def log_message(self, *_: object) -> None:
        pass


@pytest.fixture
def receiver() -> Iterator[Receiver]:
    with Receiver() as server:
        Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.accepting.set()
        server.shutdown()


def config(folder: Path, *, port=0, admin=0, backend=1, threads=1, **tracing) -> Path:
    filters = [
        {"filter": "tracing", "endpoint": ENDPOINT, **tracing},
        {
            "filter": "api_key_auth",
            "keys": [{"sha256": sha256(b"private-key").hexdigest(), "tenant": "private"}],
        },
        {"filter": "json_body_field", "field": "model", "header": "X-Model"},
        {
            "filter": "router",
            "routes": [{"path": "/dead", "cluster": "dead"}, {"path_prefix": "/v1", "cluster": "up"}],
        },
        {"filter": "load_balancer"},
    ]
    gateway = {
        "listeners": [{"name": "main", "address": f"127.0.0.1:{port}", "filter_chains": ["main"]}],
        "filter_chains": [{"name": "main", "filters": filters}],
        "clusters": [
            {"name": n, "endpoints": [f"127.0.0.1:{p}"]} for n, p in (("up", backend), ("dead", dead_port()))
        ],
        "admin": {"address": f"127.0.0.1:{admin}"},
        "runtime": {"threads": threads},
    }
    return write(folder / "edge", json.dumps(gateway))


def post(
    port: int, path: str = "/v1/chat/completions?private=1", flags: str = "01", model: str = "m1"
) -> int:
    headers = {"authorization": "Bearer private-key", "traceparent": f"00-{TRACE}-{PARENT}-{flags}"}
    headers["tracestate"] = "private text" if path == "/dead" else "a=1, b=2"
    body = {"model": model, "messages": [{"content": "private prompt"}]}
    return httpx.post(f"http://127.0.0.1:{port}{path}", headers=headers, json=body, timeout=30).status_code


@pytest.mark.slow
@pytest.mark.parametrize("threads", [1, 2])
def test_sampled_spans_continue_the_trace_and_hold_nothing_private(tmp_path, receiver, threads) -> None:
    port, admin, at = free_port(), free_port(), receiver.server_port
    (tmp_path / "token").write_text("Bearer collector-token\n")
    options = {"endpoint": f"http://127.0.0.1:{at}/v1/traces", "authorization_file": str(tmp_path / "token")}
    with gateway_process(
        config(tmp_path, port=port, admin=admin, backend=at, threads=threads, **options), admin
    ) as edge:
        assert [post(port), post(port, flags="00"), post(port, "/dead")] == [200, 200, 502]
        until(lambda: edge.metric("praxis_trace_spans_total", outcome="exported") == 2, "two are exported")
        assert post(port, "/none", model="private text") == 404
        edge.process.terminate()  # the last span leaves during shutdown
        assert edge.process.wait(60) == 0
    served, failed, refused = sorted(receiver.spans(), key=lambda span: span.start_time_unix_nano)
    assert {(s.trace_id.hex(), s.parent_span_id.hex()) for s in (served, failed, refused)} == {
        (TRACE, PARENT)
    }
    assert receiver.parents[0] == f"00-{TRACE}-{served.span_id.hex()}-01"
    assert re.fullmatch(f"00-{TRACE}-[0-9a-f]{{16}}-00", receiver.parents[1])
    found = {a.key: a.value.string_value or a.value.int_value for a in served.attributes}
    assert found.items() >= {
        ("url.path", "/v1/chat/completions"), ("http.response.status_code", 200), ("praxis.cluster", "up"),
        ("gen_ai.request.model", "m1"), ("gen_ai.usage.input_tokens", 7), ("gen_ai.usage.output_tokens", 9),
    }  # fmt: skip
    assert [(s.name, s.trace_state) for s in (served, failed)] == [("chat m1", "a=1,b=2"), ("POST", "")]
    assert "private" not in edge.output.read_text()
    assert served.start_time_unix_nano <= served.events[0].time_unix_nano <= served.end_time_unix_nano
    assert [s.status.code == s.status.STATUS_CODE_ERROR for s in (served, failed, refused)] == [
        False,
        True,
        False,
    ]
    assert b"private" not in b"".join(receiver.exports)
    assert receiver.authorizations == {"Bearer collector-token"}
    assert "collector-token" not in edge.output.read_text()


@pytest.mark.slow
def test_a_hung_collector_holds_up_no_request_and_failures_are_counted(tmp_path, receiver) -> None:
    port, admin, at = free_port(), free_port(), receiver.server_port
    receiver.accepting.clear()
    receiver.status = 400
    file = config(
        tmp_path,
        port=port,
        admin=admin,
        backend=at,
        endpoint=f"http://127.0.0.1:{at}/v1/traces",
        timeout_ms=60_000,
    )
    with gateway_process(file, admin) as edge:
        assert post(port) == 200
        until(lambda: receiver.exports, "the export hangs")
        assert post(port) == 200
        receiver.accepting.set()
        until(lambda: edge.metric("praxis_trace_spans_total", outcome="failed") == 2, "both are counted")


def sender(tmp_path: Path, **options):
    """Return the filter, and a function that passes request headers through it."""
    chain = built(config(tmp_path, **options)).chains["main"]
    tracing = next(step.filter for step in chain.steps if step.name == "tracing")

    def send(fields: dict[bytes, bytes]) -> dict[bytes, bytes]:
        request = Request(b"/")
        request.fields = fields
        exchange = Exchange(chain, request, Peer("127.0.0.1"), lambda: 1.0)
        tracing.on_head(exchange)
        exchange.end = End.COMPLETE
        tracing.on_end(exchange)
        return request.fields

    return tracing, send


@pytest.mark.parametrize(
    ("parent", "is_continued"),
    [
        (f"00-{TRACE}-{PARENT}-01", True),
        (f"cc-{TRACE}-{PARENT}-09-later-field", True),
        (f"00-{TRACE}-{PARENT}-01-more", False),
        (f"ff-{TRACE}-{PARENT}-01", False),
        (f"00-{TRACE.upper()}-{PARENT}-01", False),
        (f"00-{'0' * 32}-{PARENT}-01", False),
        (f"00-{TRACE}-{'0' * 16}-01", False),
        (f"00-{TRACE}-{PARENT}-01, 00-{TRACE}-{PARENT}-01", False),
        ("", False),
    ],
)
def test_only_a_valid_traceparent_is_continued(tmp_path, parent, is_continued) -> None:
    _, send = sender(tmp_path, sample_rate=0.0)
    sent = send({b"traceparent": parent.encode(), b"tracestate": b"a=b"})
    trace, flags = re.fullmatch(
        "00-([0-9a-f]{32})-[0-9a-f]{16}-(0[01])", sent[b"traceparent"].decode()
    ).groups()
    assert (trace == TRACE, flags == "01", b"tracestate" in sent) == (is_continued,) * 3


@pytest.mark.parametrize(
    ("flags", "options", "sent"),
    [
        ("03", {}, b"03"),
        ("02", {}, b"02"),
        ("ff", {}, b"03"),
        ("03", {"follow_parent": False, "sample_rate": 0.0}, b"02"),
        ("02", {"follow_parent": False, "sample_rate": 1.0}, b"03"),
    ],
)
def test_the_random_flag_is_kept_and_unknown_ones_are_not(tmp_path, flags, options, sent) -> None:
    _, send = sender(tmp_path, **options)
    assert send({b"traceparent": f"00-{TRACE}-{PARENT}-{flags}".encode()})[b"traceparent"][-2:] == sent


def test_a_long_tracestate_is_cut_between_members_in_the_span_only(tmp_path) -> None:
    tracing, send = sender(tmp_path)
    members = [f"k{n}={'v' * 250}" for n in range(10)]
    fields = {b"traceparent": f"00-{TRACE}-{PARENT}-01".encode(), b"tracestate": ",".join(members).encode()}
    assert send(fields)[b"tracestate"].decode().split(",") == members
    assert tracing.queue.records[0].tracestate.split(",") == members[:8]


@pytest.mark.parametrize(
    ("path", "name", "provider"),
    [
        (b"/v1/chat/completions", "chat m", "openai"),
        (b"/v1/responses", "chat m", "openai"),
        (b"/v1/messages", "chat m", "anthropic"),
        (b"/base/v1/completions/", "text_completion m", "openai"),
        (b"/v1/embeddings", "embeddings m", "openai"),
        (b"/v1/messages/count_tokens", "POST", None),
    ],
)
def test_a_span_is_named_by_its_operation(path, name, provider) -> None:
    made = exchange(request(target=path))
    made.model, made.cluster = "m", "up"
    found, attributes = describe(made)
    assert (found, attributes.get("gen_ai.provider.name")) == (name, provider)
    assert attributes.get("gen_ai.operation.name") == (provider and name.split()[0])


def test_a_span_has_the_name_under_which_an_alias_was_sent() -> None:
    made = exchange()
    made.model, made.cluster = "chat", "up"
    assert "gen_ai.response.model" not in describe(made)[1]
    made.sent_model = "gpt-4.1"
    assert describe(made)[1].items() >= {
        ("gen_ai.request.model", "chat"),
        ("gen_ai.response.model", "gpt-4.1"),
    }


def test_a_span_has_cached_tokens_the_first_chunk_and_an_upstream_error() -> None:
    made = exchange(clock=(clock := StillClock()))
    made.on_reply(Reply(200, []))
    clock.now += 0.25
    made.on_first_event()
    cached = b'"cache_read_input_tokens":4,"cache_creation_input_tokens":8'
    made.on_end(End.COMPLETE, 0, b'{"usage":{"input_tokens":1,"output_tokens":2,%s}}' % cached)
    assert describe(made)[1].items() >= {
        ("gen_ai.usage.input_tokens", 13), ("gen_ai.usage.cache_read.input_tokens", 4),
        ("gen_ai.usage.cache_write.input_tokens", 8),
        ("gen_ai.request.stream", True), ("gen_ai.response.time_to_first_chunk", 0.25),
    }  # fmt: skip
    made.status = 502
    assert describe(made)[1]["error.type"] == "502"


@pytest.mark.parametrize(
    ("message", "cluster", "name"),
    [
        (McpMessage("tools/call", 1, "add"), "up", "tools/call add"),
        (McpMessage("tools/call", 1, "private"), None, "tools/call"),
        (McpMessage("private", 1), None, "POST"),
    ],
)
def test_an_mcp_span_names_only_known_methods_and_routed_tools(message, cluster, name) -> None:
    made = exchange(request(target=b"/mcp"))
    made.mcp, made.cluster = message, cluster
    assert describe(made)[0] == name
    assert "private" not in str(describe(made))


def test_without_follow_parent_the_rate_decides(tmp_path) -> None:
    tracing, send = sender(tmp_path, sample_rate=0.25, follow_parent=False)
    sent = [send({b"traceparent": f"00-{TRACE}-{PARENT}-01".encode()})[b"traceparent"] for _ in range(4000)]
    assert 800 < sum(header.endswith(b"-01") for header in sent) == len(tracing.queue.records) < 1200


def test_the_queue_is_bounded(tmp_path) -> None:
    tracing, send = sender(tmp_path, sample_rate=1.0)
    for _ in range(4100):
        send({})
    assert (len(tracing.queue.records), tracing.counter.value("dropped"), tracing.sampled) == (4096, 4, {})


@pytest.mark.parametrize(
    ("options", "problem"),
    [
        ({"endpoint": "collector:4318"}, "must be a URL"),
        ({"endpoint": "http://user:private@127.0.0.1/v1/traces"}, "use authorization_file"),
        ({"authorization_file": "token"}, "must hold one line"),
        ({"ca_path": "missing.crt"}, "cannot be read"),
    ],
)
def test_bad_options_are_named_without_their_secrets(tmp_path, options, problem) -> None:
    (tmp_path / "edge").mkdir()
    (tmp_path / "edge/token").write_text("private\nlines")
    with pytest.raises(ConfigRejected) as rejected:
        built(config(tmp_path, **options))
    (text,) = map(str, rejected.value.problems)
    assert problem in text
    assert "private" not in text.replace(str(tmp_path), "")


@pytest.mark.slow
def test_without_the_extra_the_error_says_how_to_install_it(tmp_path) -> None:
    code = "import sys; sys.modules['opentelemetry'] = None; from edge.main import main; sys.exit(main())"
    argv = [sys.executable, "-c", code, "-t", "-c", str(config(tmp_path))]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 1
    assert "pipx install --force '.[otlp]'" in done.stderr

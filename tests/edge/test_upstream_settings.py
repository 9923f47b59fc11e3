"""What the short form sends to one upstream: its URL, headers and parameters, and the proxy on the way."""

import asyncio
import json
from contextlib import asynccontextmanager

import pytest

from edge.config.proxy_url import choose_proxy
from tests.edge.kit.in_process_gateway import built, write
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import response
from tests.edge.test_short_form_gateway import Team
from tests.kit.backends import backend

pytestmark = pytest.mark.slow


@in_virtual_time
async def test_an_azure_deployment_keeps_its_version_and_takes_its_key_as_api_key(tmp_path):
    (tmp_path / "azure.key").write_text("secret")
    async with Office(tmp_path) as office:
        azure = await office.add(api_key_file="azure.key")
        office.model["servers"][0]["url"] += "/openai/deployments/gpt/chat/completions?api-version=2024-10-21"
        await office.start()
        await office.ask(path=b"/v1/chat/completions?api-version=mine")
    (sent,) = azure.backend.received
    assert sent.line == b"POST /openai/deployments/gpt/chat/completions?api-version=2024-10-21 HTTP/1.1"
    assert (sent.fields[b"api-key"], sent.fields.get(b"authorization")) == (b"secret", None)


@in_virtual_time
async def test_each_upstream_gets_its_own_parameters_and_headers(tmp_path):
    async with Office(tmp_path) as office:
        own = await office.add(set_params={"priority": 1})
        paid = await office.add_fallback(
            set_params={"provider": {"sort": "price"}, "max_tokens": 9},
            drop_params=["top_k"],
            forward_headers=["X-Title"],
        )
        await office.start()
        headers = (b"X-Title: app", b"X-Internal: private", b"anthropic-version: 1", b"traceparent: t")
        await office.ask("hi", *headers, top_k=3, Max_Tokens=100)
        await own.fall_ill("stopped")
        await asyncio.sleep(0.1)
        await office.ask("hi", *headers, top_k=3, Max_Tokens=100)
    (ours,), (theirs,) = own.backend.received, paid.backend.received
    common = {"model": "llama", "messages": [{"role": "user", "content": "hi"}]}
    assert json.loads(ours.body) == common | {"top_k": 3, "Max_Tokens": 100, "priority": 1}
    assert json.loads(theirs.body) == common | {"provider": {"sort": "price"}, "max_tokens": 9}
    assert {b"x-internal", b"traceparent"} <= ours.fields.keys()
    assert theirs.fields.keys() == {
        b"host",
        b"via",
        b"content-length",
        b"x-request-id",
        b"x-title",
        b"anthropic-version",
    }


@asynccontextmanager
async def proxy(status):
    """A CONNECT proxy for loopback."""

    async def copy(reader, writer):
        while data := await reader.read(65536):
            writer.write(data)

    async def tunnel(request, wire):
        await wire.send(b"HTTP/1.1 %d X\r\n\r\n" % status)
        if status == 200:
            reader, writer = await asyncio.open_connection(
                "127.0.0.1", int(request.line.split()[1].split(b":")[1])
            )
            try:
                await asyncio.gather(copy(wire.reader, writer), copy(reader, wire.writer))
            finally:
                writer.close()

    async with backend(tunnel) as made:
        yield made


@pytest.mark.parametrize(("answer", "status"), [(200, 200), (407, 503)])
async def test_the_fallback_is_reached_through_a_proxy(tmp_path, caplog, answer, status):
    async with proxy(answer) as between, Team(tmp_path) as team:
        await team.add(None)
        await team.start()
        team.config["models"][0]["fallback"]["proxy"] = f"http://127.0.0.1:{between.port}"
        write(tmp_path, json.dumps(team.config))
        assert await team.edge.reloader.reload()
        assert await team.statuses(1) == [status]
    assert between.received[0].line == b"CONNECT 127.0.0.1:%d HTTP/1.1" % team.paid.port
    assert b"paid-key" not in between.received[0].head
    reasons = [getattr(record, "reason", "") for record in caplog.records]
    assert ("the proxy answered 407" in reasons) == (answer == 407)


@pytest.mark.parametrize(
    ("host", "no_proxy", "is_proxied"),
    [
        ("api.example.com", "", True),
        ("api.example.com", "localhost, .example.com", False),
        ("api.example.com", "EXAMPLE.com:443", False),
        ("api.example.com", "*", False),
        ("api.notexample.com", "example.com", True),
        ("10.0.0.5", "", False),
        ("gpu-1", "", False),
    ],
)
def test_which_hosts_the_environments_proxy_serves(host, no_proxy, is_proxied):
    environ = {"HTTPS_PROXY": "proxy.test:3128", "NO_PROXY": no_proxy}
    assert (choose_proxy("environment", host, 443, environ) is not None) == is_proxied


def test_a_proxys_password_comes_from_the_environment_and_is_shown_nowhere(tmp_path):
    file = write(tmp_path, "models: [{name: m, servers: ['https://api.example.com']}]")
    config = built(file, {"https_proxy": "http://me:can%40ry@proxy.test:3128/"})
    (managed,) = config.clusters.values()
    assert managed.cluster.tls.proxy.authorization == "Basic bWU6Y2FuQHJ5"
    assert "proxy.test" not in str(config.effective())


@pytest.mark.parametrize(("wait", "should_retry"), [(b"60", None), (b"7200", b"false")])
async def test_an_upstreams_long_refusal_tells_the_sdks_not_to_retry(tmp_path, wait, should_retry):
    async with Team(tmp_path) as team:
        await team.add(response(429, b"retry-after: " + wait))
        await team.start()
        assert (await team.ask()).fields.get(b"x-should-retry") == should_retry


async def test_a_session_and_a_stored_response_find_their_server_through_another_gateway(tmp_path):
    created = response(200, b"content-type: application/json", body=b'{"id":"resp_1","object":"response"}')
    async with Office(tmp_path) as one, Office(tmp_path / "two") as two:
        servers = [await one.enter_async_context(backend(created)) for _ in range(3)]
        one.model["servers"] = two.model["servers"] = [f"http://127.0.0.1:{each.port}" for each in servers]
        await one.start()
        await two.start()
        for topic in map(str, range(12)):
            first = await one.ask(topic, path=b"/v1/responses")
            await two.ask(topic, path=b"/v1/responses", previous_response_id=json.loads(first.body)["id"])
            for office in (one, two):
                await office.ask(f"session {topic}", b"X-Praxis-Session-ID: " + topic.encode())
    topics = [
        [json.loads(each.body)["messages"][0]["content"] for each in server.received] for server in servers
    ]
    assert sum(map(len, topics)) == 48
    assert sum(len(set(each)) for each in topics) == 24
    assert sum(map(bool, topics)) > 1


@pytest.mark.parametrize("other_ceiling", [4, None])
@in_virtual_time
async def test_a_model_with_a_low_ceiling_gets_its_turn_beside_a_busier_one(tmp_path, other_ceiling):
    async with Office(tmp_path) as office:
        own = await office.add(max_concurrency=1)
        other = {"name": "other", "servers": [{"url": own.url, "max_concurrency": other_ceiling}]}
        await office.start(models=[office.model, other])
        flood = [office.later(f"work {seconds}", model="other") for seconds in (2, 3, 60, 60)]
        await asyncio.sleep(1)
        small = [office.later("work 10") for _ in range(2)]
        done, _ = await asyncio.wait(small, timeout=15)
        assert len(done) == 1
        assert {reply.status for reply in await asyncio.gather(*flood, *small)} == {200}


@pytest.mark.parametrize(
    ("name", "api", "asked", "sent"),
    [
        ("max_tokens", "chat/completions", {}, {"max_tokens": 4000}),
        ("max_tokens", "chat/completions", {"max_completion_tokens": 9000}, {"max_tokens": 4000}),
        ("max_tokens", "chat/completions", {"max_tokens": -1, "n_predict": 9000}, {"max_tokens": 4000}),
        ("max_completion_tokens", "chat/completions", {"max_tokens": 8}, {"max_completion_tokens": 8}),
        ("max_completion_tokens", "messages", {"max_tokens": 9000}, {"max_tokens": 4000}),
        ("max_output_tokens", "completions", {"max_tokens": None}, {"max_tokens": 4000}),
        ("max_tokens", "responses", {"max_output_tokens": 9000}, {"max_output_tokens": 4000}),
        ("max_tokens", "responses/compact", {}, {}),
        ("max_tokens", "responses/input_tokens", {}, {}),
        ("max_tokens", "messages/count_tokens", {}, {}),
        ("max_tokens", "embeddings", {}, {}),
        (
            "max_tokens",
            "messages",
            {"max_tokens": 9000, "thinking": {"type": "enabled", "budget_tokens": 8000}},
            {"max_tokens": 4000, "thinking": {"type": "enabled", "budget_tokens": 2000}},
        ),
    ],
)
@in_virtual_time
async def test_the_output_limit_is_a_ceiling_under_each_apis_own_name(tmp_path, name, api, asked, sent):
    async with backend() as server, Office(tmp_path) as office:
        office.model["servers"] = [{"url": f"http://127.0.0.1:{server.port}", "set_params": {name: 4000}}]
        await office.start()
        await office.ask(path=f"/v1/{api}".encode(), **asked)
    common = {"model": "llama", "messages": [{"role": "user", "content": "hi"}]}
    assert json.loads(server.received[0].body) == common | sent

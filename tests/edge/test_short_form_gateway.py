"""A gateway that runs from the short form, in front of real sockets."""

# ruff: noqa: TID251 - a request ends with its gateway
import asyncio
import json
from contextlib import AsyncExitStack

import pytest

from edge.keys.key_store import create_key, revoke_keys
from edge.server.runtime_config import digest
from tests.edge.kit import raw_http
from tests.edge.kit.in_process_gateway import edge
from tests.edge.kit.model_servers import STREAM_END, STREAM_HEAD
from tests.edge.kit.two_hops import CHAT, response
from tests.edge.test_spill_and_queue import Held
from tests.kit.backends import OK, backend
from tests.kit.certs import Authority, server_context
from tests.kit.eventually import soon
from tests.kit.ports import dead_port


class Team(AsyncExitStack):
    """Own servers, a paid API over TLS, and a gateway with a key for alice."""

    def __init__(self, folder):
        super().__init__()
        self.folder, self.servers = folder, []
        self.key = create_key(folder / "keys.json", "alice")

    async def add(self, answer=OK, **settings):
        """answer: None for a server that is down."""
        server = None if answer is None else await self.enter_async_context(backend(answer))
        self.servers.append({"url": f"http://127.0.0.1:{server.port if server else dead_port()}", **settings})
        return server

    async def start(self, *, trusts=True, follow=False, **settings):
        tls = server_context(Authority(self.folder).leaf("127.0.0.1"))
        self.paid = await self.enter_async_context(backend(tls=tls))
        (self.folder / "paid.key").write_text("paid-key\n")
        fallback = {
            "url": f"https://127.0.0.1:{self.paid.port}/openai",
            "model": "theirs",
            "api_key_file": "paid.key",
        }
        fallback |= {"ca_file": "test-ca.crt"} if trusts else {}
        model = {"name": "llama", "servers": self.servers, "fallback": fallback}
        self.config = {"listen": "127.0.0.1:0", "keys_file": "keys.json", "models": [model], **settings}
        self.edge = await self.enter_async_context(edge(self.folder, json.dumps(self.config), follow=follow))

    async def ask(self, *headers, key=None, path=CHAT, method=b"POST", prompt="hi"):
        body = json.dumps({"model": "llama", "messages": [{"role": "user", "content": prompt}]}).encode()
        auth = b"Authorization: Bearer " + (key or self.key).encode()
        request = raw_http.post(b"" if method == b"GET" else body, path, auth, *headers)
        async with raw_http.client(self.edge.port()) as client:
            return await client.exchange(method + request.removeprefix(b"POST"))

    async def statuses(self, count, *headers, **options):
        return [(await self.ask(*headers, **options)).status for _ in range(count)]


@pytest.fixture
def team(tmp_path):
    return Team(tmp_path)


async def test_the_least_busy_server_gets_the_request_with_its_own_key_or_none(team):
    async with team:
        (team.folder / "own.key").write_text("own-key")
        held = Held()
        servers = [
            await team.add(held),
            await team.add(held, api_key_file="own.key", api_key_header="x-api-key"),
        ]
        await team.start()
        tasks = []
        for count in range(1, 7):
            tasks.append(asyncio.create_task(team.ask(b"x-api-key: " + team.key.encode())))
            await soon(lambda count=count: sum(len(s.received) for s in servers) == count, "it arrives")
            assert abs(len(servers[0].received) - len(servers[1].received)) <= 1
        held.release(6)
        assert [(await task).status for task in tasks] == [200] * 6
    sent = [
        {(r.fields.get(b"authorization"), r.fields.get(b"x-api-key")) for r in s.received} for s in servers
    ]
    assert sent == [{(None, None)}, {(None, b"own-key")}]
    assert not team.paid.opened


async def test_the_fallback_serves_when_every_server_is_down(team):
    async with team:
        for _ in range(4):
            await team.add(None)
        await team.start()
        assert await team.statuses(2) == [200, 200]
    sent = team.paid.received[0]
    assert sent.line == b"POST /openai/v1/chat/completions HTTP/1.1"
    assert sent.fields[b"host"] == b"127.0.0.1:%d" % team.paid.port
    assert (sent.fields[b"authorization"], json.loads(sent.body)["model"]) == (b"Bearer paid-key", "theirs")
    assert team.key.encode() not in sent.head


@pytest.mark.parametrize(("is_system_ca", "status"), [(True, 200), (False, 503)])
async def test_https_is_verified_by_the_systems_cas(team, monkeypatch, is_system_ca, status):
    if is_system_ca:
        monkeypatch.setenv("SSL_CERT_FILE", str(team.folder / "test-ca.crt"))
    async with team:
        await team.add(None)
        await team.start(trusts=False)
        assert await team.statuses(1) == [status]
    assert len(team.paid.received) == is_system_ca


async def refuse_all_but_probes(request, wire):
    await wire.send(OK if request.fields.get(b"user-agent") == b"praxis-edge-probe" else response(400))


@pytest.mark.parametrize(
    ("answers", "settings", "statuses", "paid"),
    [
        pytest.param([None, OK], {}, [200] * 6, 0, id="one server is left"),
        pytest.param([refuse_all_but_probes], {}, [400] * 6, 0, id="bad requests"),
        pytest.param([response(429, b"retry-after: 60")], {}, [429] * 6, 0, id="busy"),
        pytest.param([response(429, b"retry-after: 60")], {"fallback_when_busy": True}, [429, 200], 1, id="may spill"),
        pytest.param([response(500)], {}, [500] * 5 + [200], 1, id="broken"),
    ],
)  # fmt: skip
async def test_what_reaches_the_fallback(team, answers, settings, statuses, paid):
    async with team:
        for answer in answers:
            await team.add(answer)
        await team.start(**settings)
        assert await team.statuses(len(statuses)) == statuses
    assert len(team.paid.received) == paid


async def test_a_server_that_answers_only_with_error_events_gives_way(team):
    event = b'data: {"error": {"message": "The engine has failed.", "code": 500}}\n\n'
    async with team:
        await team.add(STREAM_HEAD + b"%x\r\n%b\r\n" % (len(event), event) + STREAM_END)
        await team.start()
        await team.statuses(7)
    assert len(team.paid.received) == 2


@pytest.mark.parametrize("spills", [False, True])
async def test_a_full_server_queues_unless_load_may_spill(team, spills):
    async with team:
        server = await team.add(held := Held(), max_concurrency=1)
        await team.start(fallback_when_busy=spills)
        tasks = [asyncio.create_task(team.ask()) for _ in range(2)]
        queued = team.edge.process.metrics.queued
        await soon(lambda: team.paid.received or queued.value, "the second request is placed")
        held.release(2)
        assert [(await task).status for task in tasks] == [200, 200]
    assert (len(server.received), len(team.paid.received)) == (2 - spills, spills)


@pytest.mark.parametrize("by_prefix", [False, True])
async def test_a_conversation_stays_on_one_server(team, by_prefix):
    async with team:
        servers = [await team.add(), await team.add()]
        await team.start(prefix_affinity=by_prefix)
        for topic in range(24):
            session = [] if by_prefix else [b"X-Praxis-Session-ID: %d" % topic]
            assert await team.statuses(2, *session, prompt=f"topic {topic}") == [200, 200]
    first, second = ({each.body for each in server.received} for server in servers)
    assert first
    assert second
    assert not first & second


async def test_questions_about_a_document_stay_on_one_server_by_default(team):
    async with team:
        servers = [await team.add(), await team.add()]
        await team.start()
        for question in range(3):
            for document in range(16):
                prompt = f"document {document:02} " * 200 + f"question {question}"
                assert await team.statuses(1, prompt=prompt) == [200]
    first, second = ({each.body[:200] for each in server.received} for server in servers)
    assert not first & second


@pytest.mark.parametrize("servers", [64, 128])
async def test_the_one_live_server_among_many_gets_every_request(team, servers):
    async with team:
        for _ in range(servers - 1):
            await team.add(None)
        live = await team.add()
        await team.start()
        for topic in range(3):
            assert await team.statuses(1, prompt=f"topic {topic}") == [200]
    assert (len(live.received), len(team.paid.received)) == (3, 0)


async def test_only_inference_and_the_list_of_models_are_served(team):
    async with team:
        server = await team.add()
        await team.start()
        listed = await team.ask(method=b"GET", path=b"/v1/models")
        assert [model["id"] for model in json.loads(listed.body)["data"]] == ["llama"]
        assert await team.statuses(1, method=b"GET", path=b"/v1/models", key="wrong") == [401]
        for method, path in (
            (b"POST", b"/v1/fine_tuning/jobs"),
            (b"POST", b"/chat/completions"),
            (b"POST", b"/v1/files/../chat/completions"),
            (b"DELETE", b"/v1/models/llama"),
        ):
            refused = await team.ask(method=method, path=path)
            assert (refused.status, json.loads(refused.body)["error"]["code"]) == (404, "no_route")
        assert await team.statuses(1, path=b"/v1/embeddings") == [200]
    assert [each.line for each in server.received] == [b"POST /v1/embeddings HTTP/1.1"]


@pytest.mark.usefixtures("start_of_day")
async def test_each_tenant_has_its_own_quota(team):
    usage = b'{"usage":{"prompt_tokens":600,"completion_tokens":600}}'
    async with team:
        await team.add(response(200, b"content-type: application/json", body=usage))
        bob = create_key(team.folder / "keys.json", "bob")
        await team.start(tokens_per_minute=10**6, tokens_per_day={"default": 1000, "bob": None})
        assert (await team.statuses(2), await team.statuses(2, key=bob)) == ([200, 429], [200, 200])


async def test_a_running_gateway_follows_its_key_files(team):
    async with team:
        await team.add(None)
        await team.start(follow=True)

        def is_current():
            """One change may cause two reloads, so a new configuration may still lack the next change."""
            config = team.edge.server.config
            return config.digest == digest(config.files)

        async def after(change):
            result = change()
            await soon(is_current, "the reload")
            return result

        bob = await after(lambda: create_key(team.folder / "keys.json", "bob"))
        await after(lambda: revoke_keys(team.folder / "keys.json", "alice"))
        (team.folder / "new").write_text("rotated")
        await after(lambda: (team.folder / "new").replace(team.folder / "paid.key"))
        assert (await team.statuses(1), await team.statuses(1, key=bob)) == ([401], [200])
    assert team.paid.received[0].fields[b"authorization"] == b"Bearer rotated"


async def test_a_broken_edit_keeps_the_configuration_but_not_a_revoked_key(team):
    async with team:
        await team.add()
        bob = create_key(team.folder / "keys.json", "bob")
        await team.start()
        team.edge.file.write_text(json.dumps(team.config | {"keys_file": None}))
        revoke_keys(team.folder / "keys.json", "alice")
        assert not await team.edge.reloader.reload()
        assert (await team.statuses(1), await team.statuses(1, key=bob)) == ([401], [200])
        team.config["models"][0]["name"] = "renamed"
        team.edge.file.write_text(json.dumps(team.config))
        assert await team.edge.reloader.reload()
        assert await team.statuses(1, key=bob) == [404]

"""In the short form, a stored response has an owner, and follows its server through edits of the file."""

import json
from dataclasses import replace

import pytest

from edge.filters.grid_route.filter import GridRoute
from edge.keys.key_store import create_key
from tests.edge.kit.short_form_gateway import Office, in_virtual_time
from tests.edge.kit.two_hops import response
from tests.kit.backends import backend

pytestmark = pytest.mark.slow


async def add_store(office):
    """Start a server that echoes the URL, previous response, model and key that it was sent, and return its URL."""

    async def answer(request, wire):
        asked = json.loads(request.body or b"{}")
        previous = asked.get("previous_response_id")
        url = f"http://{request.fields[b'host'].decode()}{request.line.split()[1].decode()}"
        body = {"id": "resp_own", "url": url.removesuffix("/v1/responses"), "continued": previous}
        body["asked_for"] = asked.get("model")
        body["key"] = request.fields.get(b"authorization", b"").decode()[-1:]
        await wire.send(response(200, b"content-type: application/json", body=json.dumps(body).encode()))

    server = await office.enter_async_context(backend(answer))
    return f"http://127.0.0.1:{server.port}"


async def respond(office, previous=None, **options):
    reply = await office.ask(path=b"/v1/responses", previous_response_id=previous, **options)
    return reply.status, json.loads(reply.body)


@in_virtual_time
async def test_with_one_server_only_the_owner_continues_a_response(tmp_path):
    async with Office(tmp_path) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        office.model["servers"] = [await add_store(office)]
        await office.start()
        _, first = await respond(office)
        assert (await respond(office, first["id"], key=bob))[0] == 404
        assert (await respond(office, first["id"]))[1]["continued"] == "resp_own"
        assert (await respond(office, "resp_earlier"))[1]["continued"] == "resp_earlier"
        retrieved = await office.get(b"/v1/responses/" + first["id"].encode())
        assert (retrieved.status, b"does not retrieve" in retrieved.body) == (404, True)


@pytest.mark.parametrize(
    ("before", "after", "reached"),
    [
        pytest.param("A", "B", "B", id="the only server has moved"),
        pytest.param("A", "B A", "A", id="a server is added"),
        pytest.param("A B", "A", "A", id="the other server is removed"),
        pytest.param("A B", "C", "C", id="the other is removed, and then the holder moves"),
        pytest.param("A B", "B", None, id="the holder is removed"),
        pytest.param("A", "B C", None, id="either of two servers may be the holder"),
        pytest.param("A/1 A/2 A/3", "A/3 A/1", "A/1", id="the clusters at one port are renamed"),
    ],
)
@in_virtual_time
async def test_a_conversation_follows_its_server(tmp_path, before, after, reached):
    async with Office(tmp_path) as office:
        urls = {name: await add_store(office) for name in "ABC"}

        def servers(names):
            return [urls[name[0]] + name[1:] for name in names.split()]

        office.model["servers"] = servers(before)
        paid = await office.add_fallback()
        await office.start()
        first = {}
        while first.get("url") != servers(before)[0]:
            _, first = await respond(office)
        office.model["servers"] = servers(after)
        await office.reload()
        status, second = await respond(office, first["id"])
    assert (status, second.get("url")) == ((200, *servers(reached)) if reached else (404, None))
    assert reached or "no longer configured" in second["error"]["message"]
    assert not paid.backend.received


@pytest.mark.parametrize("after", ["ab", "cba", "bc"])
@in_virtual_time
async def test_a_conversation_stays_with_its_account_if_key_files_have_one_name(tmp_path, after):
    async with Office(tmp_path) as office:
        url = await add_store(office)
        servers = {name: {"url": url, "api_key_file": f"{name}/api-key"} for name in "abc"}
        for name in servers:
            (tmp_path / name).mkdir()
            (tmp_path / name / "api-key").write_text(f"key-{name}")
        office.model["servers"] = list(servers.values())
        await office.start()
        ids = {}
        while len(ids) < len(servers):
            _, first = await respond(office)
            ids[first["key"]] = first["id"]
        office.model["servers"] = [servers[name] for name in after]
        await office.reload()
        reached = [(await respond(office, ids[name]))[1].get("key") for name in after]
    assert reached == list(after)


@in_virtual_time
async def test_a_conversation_keeps_its_model_at_a_server_that_is_listed_twice(tmp_path):
    async with Office(tmp_path) as office:
        url = await add_store(office)
        office.model["servers"] = [{"url": url, "model": "small"}, {"url": url, "model": "large"}]
        await office.start()
        first = {}
        while first.get("asked_for") != "large":
            _, first = await respond(office)
        _, second = await respond(office, first["id"])
    assert second["asked_for"] == "large"


@in_virtual_time
async def test_another_tenant_gets_404_however_the_id_is_written_also_after_a_restart(tmp_path):
    async with Office(tmp_path) as office:
        bob = create_key(tmp_path / "keys.json", "bob")
        office.model["servers"] = [await add_store(office)]
        await office.start()
        _, first = await respond(office)
        (route,) = office.edge.server.config.filters(GridRoute)
        codec = route.responses.codec
        stored = codec.decode(first["id"], "alice")
        disguised = replace(stored, id="resp%5Fown")
        for _ in range(2):
            for written in ("resp_own", codec.encode(stored, "bob"), codec.encode(disguised, "bob")):
                assert (await respond(office, written, key=bob))[0] == 404
            assert (await respond(office, "resp_own"))[0] == 200
            await office.edge.server.stop(5)
            await office.start()
        assert (await respond(office, "resp_unknown", key=bob))[0] == 200

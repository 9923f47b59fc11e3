"""Requests that name a stored response reach its provider, from any edge, for its tenant only."""

import json

import openai
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edge.filters.grid_route.response_id_rewriter import MAX_BUFFERED_BYTES, ResponseIdRewriter
from edge.routing.sessions.affinity import AffinitySecret
from edge.routing.sessions.response_ids import PREFIX, ResponseIdCodec, StoredResponse
from edge.wire.messages import Reply
from tests.edge.kit.two_hops import TwoHops, response
from tests.kit.overlays import candidate

pytestmark = pytest.mark.slow

PATH = b"/v1/responses"
CODEC = ResponseIdCodec([AffinitySecret(bytes(32))])


def store(own_id):
    async def answer(request, wire):
        sent = json.loads(request.body or b"{}")
        body = {"id": own_id, "data": [], "usage": {"input_tokens": 3, "output_tokens": 4}, **sent}
        await wire.send(response(200, b"content-type: application/json", body=json.dumps(body).encode()))

    return answer


@pytest.fixture
async def hops(tmp_path):
    async with TwoHops(tmp_path) as hops:
        hops.stores = [await hops.add_provider(store(f"resp_{name}"), paths=[PATH.decode()]) for name in "ab"]
        await hops.start_edge(route=hops.affinity())
        yield hops


async def create(hops, tenant=b"acme", path=PATH, **fields):
    body = json.dumps({"model": "shared-model", **fields}).encode()
    reply = await hops.post(body=body, path=path, tenant=tenant)
    return reply.status, json.loads(reply.body)


async def new_id(hops):
    return (await create(hops))[1]["id"]


async def cancel(hops, response_id, **options):
    return await hops.post(body=b"{}", path=b"%b/%b/cancel" % (PATH, response_id.encode()), **options)


def site(number, **fields):
    return candidate(f"site-{number}", cluster=f"site-{number}", rank=number, **fields)


async def test_the_sdk_reaches_a_draining_provider_through_another_edge_after_a_rotation(hops):
    issued = await new_id(hops)
    await hops.start_edge(
        first=[{"filter": "access_log"}],
        route=hops.affinity(secret_file="second", previous_secret_file="first"),
        candidates=[site(0, admission_state="existing_only"), site(1)],
    )
    async with openai.AsyncOpenAI(
        base_url=f"{hops.edge.url()}/v1", api_key="key-of-acme", max_retries=0
    ) as sdk:
        onward = await sdk.responses.create(model="shared-model", input="x", previous_response_id=issued)
        assert onward.previous_response_id == issued
        assert (await sdk.responses.retrieve(issued)).id == issued
        await sdk.responses.input_items.list(issued, limit=2)
        await sdk.responses.cancel(issued)
        await sdk.responses.delete(issued)
    _, continued, *by_id = hops.stores[0].received
    assert json.loads(continued.body)["previous_response_id"] == "resp_a"
    assert [each.line.removesuffix(b" HTTP/1.1") for each in by_id] == [
        b"GET /v1/responses/resp_a",
        b"GET /v1/responses/resp_a/input_items?limit=2",
        b"POST /v1/responses/resp_a/cancel",
        b"DELETE /v1/responses/resp_a",
    ]
    assert [line.get("tokens_out") for line in await hops.access_log(5)] == [4, None, None, None, None]


async def test_only_the_owner_with_access_to_the_model_can_use_an_id(hops):
    issued = await new_id(hops)
    assert (await create(hops, b"other", previous_response_id=issued))[0] == 404
    assert (await cancel(hops, issued, tenant=b"other")).status == 404
    assert (await cancel(hops, "resp_a")).status == 404
    await hops.start_edge(route=hops.affinity(), before_route=[{"filter": "model_authorization"}])
    assert (await cancel(hops, issued)).status == 403
    assert len(hops.stores[0].received) == 1


async def test_a_new_response_fails_over_and_a_stored_one_does_not(hops):
    lost = await new_id(hops)
    await hops.providers[0].server.stop(0)
    moved = await new_id(hops)
    assert (await cancel(hops, lost)).status == 503
    await hops.start_edge(route=hops.affinity(), candidates=[site(1)])
    assert (await create(hops, previous_response_id=lost))[1]["error"]["code"] == "response_unavailable"
    assert (await cancel(hops, moved)).status == 200
    assert [each.line.split()[1] for each in hops.stores[1].received] == [PATH, PATH + b"/resp_b/cancel"]


async def test_a_continuation_may_change_to_another_model_of_the_same_provider(tmp_path):
    async with TwoHops(tmp_path) as hops:
        _, holder = [await hops.add_backend(store(name)) for name in "ab"]
        offered = [site(1), site(0, name="both"), site(1, name="both"), site(0, name="elsewhere")]
        await hops.start_edge(route=hops.affinity(), candidates=offered)
        issued = await new_id(hops)
        assert (await create(hops, model="both", previous_response_id=issued))[0] == 200
        assert (await create(hops, model="elsewhere", previous_response_id=issued))[0] == 400
        assert len(holder.received) == 2


async def test_a_response_to_compare_with_is_treated_as_a_previous_one(hops):
    def options(response_id):
        return {"prompt_cache_options": {"comparison_response_id": response_id, "mode": "implicit"}}

    issued = await new_id(hops)
    assert (await create(hops, **options(issued)))[0] == 200
    assert json.loads(hops.stores[0].received[-1].body) == {"model": "shared-model", **options("resp_a")}
    await hops.start_edge(route=hops.affinity() | {"stored_responses": {"allow_provider_ids": True}})
    await new_id(hops)
    for written in (issued, "resp_a"):
        assert (await create(hops, b"other", **options(written)))[0] == 404


async def test_a_providers_own_id_passes_in_a_grid_only_if_that_is_allowed(hops):
    fields = {"previous_response_id": "resp_old", "metadata": {"id": "resp_x"}, "input": "\ud83d"}
    assert (await create(hops, **fields))[0] == 404, "without a store, another edge may know its owner"
    await hops.start_edge(route=hops.affinity() | {"stored_responses": {"allow_provider_ids": True}})
    assert (await create(hops, **fields))[1].items() >= fields.items()
    assert (await create(hops, input=[{"type": "item_reference", "id": "msg_old"}]))[0] == 200
    await hops.start_edge(route=hops.affinity() | {"stored_responses": {"allow_provider_ids": False}})
    for path in (PATH, PATH + b"/", b"/v1/%72esponses", PATH + b"/compact"):
        assert (await create(hops, path=path, **fields))[1]["error"]["code"] == "response_not_found"
    assert (await create(hops, Previous_Response_ID="resp_old"))[0] == 400
    assert (await create(hops, previous_response_id=["resp_old"]))[0] == 400
    assert (await create(hops, previous_response_id=None))[0] == 200
    await hops.start_edge(route=hops.affinity() | {"stored_responses": {"enabled": False}})
    assert await new_id(hops) == "resp_a"


@given(st.sets(st.integers(0, 200)), st.sampled_from([b"\n", b"\r\n", b"\r"]))
def test_a_stream_is_rewritten_wherever_it_is_split(cuts, newline):
    template = (
        b'event: response.created\ndata: {"response":{"id":"%b","metadata":{"id":"r"}}}\n\n: ping\n\n'
        b'data: {"delta":"response","response_id":"%b"}\n\ndata: {"response": broken\n\ndata: [DONE]'
    ).replace(b"\n", newline)
    stream, rewriter, ends = template % (b"r", b"r"), ResponseIdRewriter(str.upper), sorted(cuts)
    assert rewriter.begin(Reply(200, [(b"content-type", b"text/event-stream")]))
    pieces = [
        rewriter.rewrite(stream[a:b], last=b is None) for a, b in zip([0, *ends], [*ends, None], strict=True)
    ]
    assert b"".join(pieces) == template % (b"R", b"R")


def items(name):
    """A provider that knows only its own items, and repeats the input that it got."""

    async def answer(request, wire):
        sent = json.loads(request.body or b"{}").get("input", [])
        is_known = all(
            each["id"].endswith(f"_{name}") for each in sent if each.get("type") == "item_reference"
        )
        own = [{"id": f"{kind}_{name}"} for kind in ("msg", "rs")]
        body = {
            "id": f"resp_{name}",
            "output": own,
            "data": own,
            "last_id": f"rs_{name}",
            "by": name,
            "got": sent,
        }
        await wire.send(response(200 if is_known else 404, body=json.dumps(body).encode()))

    return answer


def reference(item):
    return {"type": "item_reference", "id": item["id"]}


async def test_an_item_reaches_its_provider_only_if_it_is_not_sent_whole(hops):
    for name, server in zip("ab", hops.stores, strict=True):
        server.answer = items(name)
    first = (await create(hops))[1]
    message, reasoning = first["output"]
    assert (message["id"][:7], reasoning["id"][:6]) == ("msg_g1_", "rs_g1_")
    await hops.start_edge(
        route=hops.affinity(), candidates=[site(0, admission_state="existing_only"), site(1)]
    )
    for item, provider, changed in [
        (reference(message), "a", {"id": "msg_a"}),
        (message, "a", {"id": "msg_a"}),
        (
            {"type": "mcp_approval_response", "approval_request_id": message["id"]},
            "a",
            {"approval_request_id": "msg_a"},
        ),
        ({**reasoning, "type": "reasoning"}, "a", {"id": "rs_a"}),
        ({**reasoning, "type": "reasoning", "encrypted_content": "x"}, "a", {"id": "rs_a"}),
        ({**message, "role": "assistant", "content": "\ud83d"}, "b", {"id": "msg_a"}),
        ({"role": "user", "content": message["id"]}, "b", {}),
    ]:
        status, body = await create(hops, input=[item])
        assert (status, body["by"], body["got"]) == (200, provider, [item | changed]), item
    elsewhere = (await create(hops))[1]["output"][0]
    assert (await create(hops, input=[reference(message), reference(elsewhere)]))[0] == 400
    assert (await create(hops, input=[reference(elsewhere)], previous_response_id=first["id"]))[0] == 400
    assert (await create(hops, input=[reference({"id": "msg_b"})]))[0] == 404, "its owner is unknown"
    assert (await create(hops, store=False))[1]["output"][1]["id"].startswith("rs_g1_")
    async with openai.AsyncOpenAI(
        base_url=f"{hops.edge.url()}/v1", api_key="key-of-acme", max_retries=0
    ) as sdk:
        page = await sdk.responses.input_items.list(first["id"], after=message["id"])
    assert ([each.id for each in page.data], page.last_id) == (
        [message["id"], reasoning["id"]],
        reasoning["id"],
    )
    assert b"/resp_a/input_items?after=msg_a " in hops.stores[0].received[-1].line
    await hops.start_edge(route=hops.affinity(), candidates=[site(1)])
    assert (await create(hops, input=[reference(message)]))[0] == 503
    assert (await create(hops, input=[{**reasoning, "type": "reasoning"}]))[0] == 200


async def test_an_item_id_serves_neither_another_tenant_nor_as_a_response_id(hops):
    hops.stores[0].answer = items("a")
    message = (await create(hops))[1]["output"][0]
    assert (await create(hops, b"other", input=[reference(message)]))[0] == 404
    assert (await cancel(hops, message["id"].replace("msg", "resp", 1))).status == 404
    assert len(hops.stores[0].received) == 1
    (replayed,) = (await create(hops, b"other", input=[{**message, "role": "assistant"}]))[1]["got"]
    assert replayed["id"] == message["id"][:48]


@given(st.sets(st.integers(0, 400)))
def test_an_item_has_one_id_throughout_a_stream(cuts):
    template = (
        b'data: {"item_id":"@","delta":"first"}\n\ndata: {"item":{"id":"@","call_id":"m"}}\n\n'
        b'data: {"delta":"\\"item_id\\":\\"m\\"", "item_id": "@"}\n\ndata: {"item_id":"@","delta":"item"}\n\n'
        b'data: {"part":{"item_id":"other"}}\n\n'
        b'data: {"response":{"metadata":{"item_id":"m"},"output":[{"id":"@"},7]}}\n\n'
    )
    stream, rewriter, ends = template.replace(b"@", b"m"), ResponseIdRewriter(str, str.upper), sorted(cuts)
    assert rewriter.begin(Reply(200, [(b"content-type", b"text/event-stream")]))
    pieces = [
        rewriter.rewrite(stream[a:b], last=b is None) for a, b in zip([0, *ends], [*ends, None], strict=True)
    ]
    assert b"".join(pieces) == template.replace(b"@", b"M")


def test_buffering_is_bounded():
    assert ResponseIdRewriter(str).rewrite(bytes(MAX_BUFFERED_BYTES + 1), last=False) is None


@given(st.text("Aa0-_=.é"))
def test_an_invented_id_is_not_found(text):
    assert CODEC.decode(PREFIX + text, "acme") is None


def test_issued_ids_stay_readable():
    issued = "resp_g1_jivXDqqpinT-e_MqckQ945XwD9E_3lj7pIMFbqBJsAwCICvOsGU"
    assert CODEC.decode(issued, "acme") == StoredResponse(b"12345678", "resp_a", "a model")


async def test_a_large_response_is_rewritten_whole(hops):
    _, body = await create(hops, input="é" * 500_000)
    assert body["id"].startswith(PREFIX)
    assert body["input"] == "é" * 500_000

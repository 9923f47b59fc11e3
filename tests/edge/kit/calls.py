"""Play the engine's part for one request, without a connection."""

import json

from edge.chain import WAIT, Chain, Reply, Response, Step
from edge.wire.faults import End
from edge.wire.pool import Cluster, Endpoint
from tests.edge.kit import exchanges
from tests.edge.kit.metering import PROMPT, encoded

SENT = "sent"
WAITS = "waits"
CHAT = PROMPT | {"max_tokens": 50}
"""A prompt of 100 tokens, and at most 50 of output."""
_UPSTREAM = Cluster("east", [Endpoint("127.0.0.1", 1)])


def chain_of(*filters):
    return Chain(Step(type(each).__name__, each) for each in filters)


def used(prompt, output, **more):
    """Return an answer that reports its usage."""
    return {"usage": {"prompt_tokens": prompt, "completion_tokens": output, **more}}


class Call:
    """A request in a chain. *state* is what earlier filters have set on its exchange."""

    def __init__(
        self, chain, clock, asked=CHAT, path="chat/completions", method=b"POST", fields=None, **state
    ):
        self.request = exchanges.request(method, f"/v1/{path}".encode(), fields, encoded(asked))
        self.exchange = exchanges.exchange(self.request, chain=chain, clock=clock.now)
        usual = {"tenant": "alice", "model": "chat", "cluster": "east", "upstream": _UPSTREAM}
        for name, value in (usual | state).items():
            setattr(self.exchange, name, value)
        self._run_head()

    def _run_head(self):
        response = self.exchange.on_head()
        if response is WAIT:
            self.outcome = WAITS
            self.exchange.on_wait(lambda _: self._run_head())
        else:
            self._proceed(response or self.exchange.on_body())

    def _proceed(self, result):
        if result is WAIT:
            self.outcome = WAITS
            self.exchange.on_wait(self._proceed)
        elif isinstance(result, Response):
            self.outcome = f"{result.status} {self.exchange.refusal or 'OK'}"
            self.record = self.exchange.record
            self.json = json.loads(result.body)
            self._reply(Reply(result.status, list(result.fields), local=True))
            self.end()
        else:
            self.outcome = SENT
            self.exchange.is_forwarded = True

    def _reply(self, reply):
        self.exchange.on_reply(reply)
        self.headers = {name.decode(): value.decode() for name, value in reply.fields}

    def receive(self, answer):
        """Take an upstream's answer, or the status of its error."""
        assert self.outcome == SENT
        self._reply(Reply(answer if isinstance(answer, int) else 200, []))
        if self.exchange.observer is not None:
            self.exchange.observer.observe(encoded(answer), False)
        return self

    def fail(self, fault):
        self._proceed(self.exchange.on_failed(fault))

    def end(self):
        self.exchange.on_end(End.COMPLETE, 0)

    def hang_up(self):
        self.exchange.on_end(End.CLIENT_GONE, 0)

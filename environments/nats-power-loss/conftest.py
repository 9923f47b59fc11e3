from contextlib import asynccontextmanager
from uuid import uuid4

import nats
import pytest
from nats.js.errors import NotFoundError

FAIL_FAST = {"allow_reconnect": False, "max_reconnect_attempts": 1, "reconnect_time_wait": 0}


async def ignore(_error):
    """The call raises too, so the client need not log each error."""


class Stream:
    """A JetStream stream with a name of its own. Each call connects anew, and is never retried."""

    def __init__(self, lab, server):
        self.url = "nats://{}:{}".format(*lab.address(server))
        self.name = uuid4().hex

    @asynccontextmanager
    async def jetstream(self):
        client = nats.NATS()
        try:
            await client.connect(self.url, error_cb=ignore, **FAIL_FAST)
            yield client.jetstream(timeout=2)
        finally:
            await client.close()

    async def create(self):
        async with self.jetstream() as jetstream:
            await jetstream.add_stream(name=self.name)

    async def publish(self, value):
        async with self.jetstream() as jetstream:
            await jetstream.publish(self.name, value.encode())

    async def read(self):
        async with self.jetstream() as jetstream:
            try:
                state = (await jetstream.stream_info(self.name)).state
            except NotFoundError:  # the stream itself was lost
                return []
            numbers = range(state.first_seq, state.first_seq + state.messages)
            return [(await jetstream.get_msg(self.name, number)).data.decode() for number in numbers]


@pytest.fixture
def stream_on(lab):
    return lambda server: Stream(lab, server)

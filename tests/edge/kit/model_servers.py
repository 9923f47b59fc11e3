"""Model servers on loopback with the habits of vLLM, SGLang, Ollama and llama.cpp, and their ailments.

A request's prompt says what it does: "poison" fails at a sound server, "endless" never gets its first token,
and "work SECONDS" takes that long. A "hung" server still answers a GET, and a "frozen" one does not.
"""

# ruff: noqa: TID251, ASYNC110 - a server's tasks end with `close`, and waiting is free in virtual time
import asyncio
import json
import socket
from contextlib import suppress
from dataclasses import dataclass

from tests.edge.kit.two_hops import response
from tests.kit.backends import Backend

STREAM_HEAD = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"
USAGE = {"prompt_tokens": 11, "completion_tokens": 7}
AILMENTS = ("broken", "hung", "frozen", "loading", "wrong key", "lost its models", "stopped", "lost power")
SILENT = ("hung", "frozen", "lost power")


@dataclass(frozen=True)
class Habits:
    """How a server behaves under load.

    early_head: it sends a stream's headers before it queues the request.
    queue_full: its words when it sheds load; None if its queue has no limit.
    sheds_in_stream: it says them in an event of a 200 stream.
    """

    early_head: bool
    queue_full: str | None
    sheds_in_stream: bool = False


HABITS = {
    "vLLM": Habits(early_head=True, queue_full="The request queue is full."),
    "SGLang": Habits(early_head=True, queue_full="The request queue is full.", sheds_in_stream=True),
    "Ollama": Habits(early_head=False, queue_full="server busy, please try again.  maximum pending requests exceeded"),
    "llama.cpp": Habits(early_head=False, queue_full=None),
}  # fmt: skip


def now():
    return asyncio.get_running_loop().time()


def chunk(event):
    data = b"data: %b\n\n" % (event if isinstance(event, bytes) else json.dumps(event).encode())
    return b"%x\r\n%b\r\n" % (len(data), data)


STREAM_END = chunk(b"[DONE]") + b"0\r\n\r\n"


def error(status, message):
    return {"error": {"message": message, "code": status}}


def refusal(status, message):
    return response(
        status, b"content-type: application/json", body=json.dumps(error(status, message)).encode()
    )


class ModelServer:
    """Runs *slots* requests at once, and queues as many again. on_request: told each request that arrives.

    open: the requests that it has not finished. shed: the prompts that it refused without any work.
    checks: how many health checks it has received. They are left out of `backend.received`.
    answers_checks: if false, it answers none while it has open requests, as if it had no thread to spare.
    """

    def __init__(self, name, habits=HABITS["vLLM"], slots=64, on_request=lambda *_: None):
        self.name = name
        self.habits = habits
        self.slots = slots
        self.ailment = None
        self.open = 0
        self.shed = []
        self.checks = 0
        self.answers_checks = True
        self.backend = Backend(self._answer)
        self._on_request = on_request
        self._free = asyncio.Semaphore(slots)
        self._tasks = set()
        self._listener = None
        # Bound but not listening, so that the port stays ours while the server is off.
        self._reserved = socket.socket()
        self._reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        self._reserved.bind(("127.0.0.1", 0))
        self.port = self._reserved.getsockname()[1]
        self.url = f"http://127.0.0.1:{self.port}"

    async def __aenter__(self):
        await self.restart()
        return self

    async def __aexit__(self, *_):
        self._stop_listening()
        await self._end_connections()
        self._reserved.close()

    async def restart(self):
        """Become sound again. A server that hung or lost power forgets its connections."""
        if self.ailment in SILENT:
            await self._end_connections()
        self.ailment = None
        if self._listener is None:
            self._listener = await asyncio.start_server(
                self._connected, "127.0.0.1", self.port, reuse_port=True, backlog=1024
            )

    async def thaw(self):
        """Become sound again, and go on with the requests that are still open."""
        self.ailment = None

    async def fall_ill(self, ailment):
        self.ailment = ailment
        if ailment in ("stopped", "lost power"):
            self._stop_listening()
        if ailment == "stopped":
            await self._end_connections()

    def _stop_listening(self):
        if self._listener is not None:
            self._listener.close()
        self._listener = None

    async def _end_connections(self):
        tasks = tuple(self._tasks)
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    async def _connected(self, reader, writer):
        task = asyncio.current_task()
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        with suppress(asyncio.CancelledError):
            await self.backend.serve(reader, writer)

    async def _answer(self, request, wire):
        """Work until the answer is complete or the client hangs up."""
        if request.line.startswith(b"GET "):
            self.backend.received.remove(request)
            await self._answer_check(wire)
            return
        body = json.loads(request.body)
        self._on_request(self, request, body)
        self.open += 1
        working = asyncio.create_task(self._work(body, wire, self.open))
        hanging_up = asyncio.create_task(wire.reader.read(1))
        try:
            await asyncio.wait((working, hanging_up), return_when=asyncio.FIRST_COMPLETED)
        finally:
            self.open -= 1
            working.cancel()
            hanging_up.cancel()
            await asyncio.gather(working, hanging_up, return_exceptions=True)

    async def _answer_check(self, wire):
        self.checks += 1
        while self.ailment in ("frozen", "lost power") or (self.open and not self.answers_checks):
            await asyncio.sleep(0.25)
        await wire.send(response(503 if self.ailment == "loading" else 404))

    async def _work(self, body, wire, place):
        prompt = body["messages"][0]["content"] if "messages" in body else "hi"
        is_stream = bool(body.get("stream"))
        refused = self._refusal(prompt, is_stream, place)
        if refused is not None:
            await asyncio.sleep(0.005)
            await wire.send(refused)
            return
        head = STREAM_HEAD
        if is_stream and self.habits.early_head and self.ailment not in ("frozen", "lost power"):
            await wire.send(head)
            head = b""
        async with self._free:
            await self._run(3600 if "endless" in prompt else 0.1)
            if is_stream:
                await wire.send(head + chunk({"by": self.name, "choices": [{"delta": {"content": "Hello"}}]}))
            await self._run(float(prompt.split()[1]) if prompt.startswith("work") else 0)
        if not is_stream:
            await wire.send(response(200, body=json.dumps({"by": self.name, "usage": USAGE}).encode()))
        elif body.get("stream_options", {}).get("include_usage"):
            await wire.send(chunk({"choices": [], "usage": USAGE}) + STREAM_END)
        else:
            await wire.send(STREAM_END)

    async def _run(self, seconds):
        await asyncio.sleep(seconds)
        while self.ailment in SILENT:
            await asyncio.sleep(0.25)

    def _refusal(self, prompt, is_stream, place):
        habits = self.habits
        if self.ailment in ("frozen", "lost power"):
            return None
        if self.ailment == "wrong key":
            return refusal(401, "Invalid API Key")
        if self.ailment == "lost its models":
            return refusal(404, "The model does not exist.")
        if self.ailment == "loading":
            self.shed.append(prompt)
            return refusal(503, "Loading model")
        if self.ailment == "broken" or "poison" in prompt:
            if is_stream and habits.early_head:
                return STREAM_HEAD + chunk(error(500, "The engine has failed.")) + STREAM_END
            return refusal(500, "The engine has failed.")
        if habits.queue_full is None or place <= 2 * self.slots or self.ailment == "hung":
            return None
        self.shed.append(prompt)
        if is_stream and habits.sheds_in_stream:
            return STREAM_HEAD + chunk(error(503, habits.queue_full)) + STREAM_END
        return refusal(503, habits.queue_full)

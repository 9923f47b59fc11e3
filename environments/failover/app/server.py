"""`server.py NAME [BACKEND...]`: answer with the name, or as the first backend that responds does."""

import os
import signal
import sys
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

NAME, *BACKENDS = sys.argv[1:]


def answer() -> tuple[int, bytes]:
    for backend in BACKENDS:
        # The last backend gets more time, because there is no other to try and a busy machine may delay it.
        seconds = 3 if backend == BACKENDS[-1] else 0.5
        with suppress(OSError, HTTPException), closing(HTTPConnection(backend, 8080, seconds)) as http:
            http.request("GET", "/")
            return 200, http.getresponse().read()
    return (503, b"no backend responds") if BACKENDS else (200, NAME.encode())


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status, body = answer()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 128


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))  # PID 1 ignores signals without a handler
    address = os.environ.get("POD_IP", "0.0.0.0")  # noqa: S104 - a container has its own address
    Server((address, 8080), Handler).serve_forever()

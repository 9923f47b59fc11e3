"""A page that counts its visitors in the database."""

import functools
import socket
from http.server import BaseHTTPRequestHandler, HTTPServer


# The bug: the connection is opened once, and never replaced. To fix it, remove the next line.
@functools.cache
def connection() -> socket.socket:
    return socket.create_connection(("db", 7000), timeout=1)


class Page(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        database = connection()
        database.sendall(b"count\n")
        visitors = int(database.recv(32))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"%d visitors\n" % visitors)


HTTPServer(("", 8000), Page).serve_forever()

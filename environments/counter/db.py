"""A tiny database. It answers each line with the next number."""

import itertools
import socketserver

numbers = itertools.count(1)


class Session(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        for _ in self.rfile:
            self.wfile.write(b"%d\n" % next(numbers))


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", 7000), Session).serve_forever()

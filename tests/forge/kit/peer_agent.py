"""A service that echoes TCP and UDP, and talks to its peers when told to. It knows nothing of Forge.

Port 7000 takes a line `HOW ADDRESS`, and answers with the seconds that an echo took, or why there was none.
"""

import ctypes
import os
import socket
import socketserver
import struct
import sys
import threading
import time

ECHO = 7001
held = {}


def opened(address, kind=socket.SOCK_STREAM):
    one = socket.socket(type=kind)
    try:
        one.settimeout(wait_s(address))
        one.connect((address.partition("/")[0], ECHO))
    except OSError:
        one.close()
        raise
    return one


def wait_s(address):
    return float(address.partition("/")[2])


def echo(one, send=None):
    word = os.urandom(8)
    (send or one.send)(word)
    received = b""
    while not received.endswith(word):  # earlier words arrive once a cut has healed
        received += one.recv(100) or sys.exit("closed")


def on_open_connection(address, kind=socket.SOCK_STREAM):
    key = address.partition("/")[0], kind
    if key not in held:
        held[key] = opened(address, kind)
    held[key].settimeout(wait_s(address))
    echo(held[key])


def connect(address):
    opened(address).close()


def blocking(address):
    """A blocking IPv6 socket, as Java has, with the kernel's own timeouts."""
    with socket.socket(socket.AF_INET6) as one:
        for option in (socket.SO_SNDTIMEO, socket.SO_RCVTIMEO):
            one.setsockopt(
                socket.SOL_SOCKET, option, struct.pack("ll", *divmod(int(wait_s(address) * 1e6), 10**6))
            )
        one.connect((f"::ffff:{address.partition('/')[0]}", ECHO))
        echo(one)


def datagram(address, how):
    to = (address.partition("/")[0], ECHO)
    with socket.socket(type=socket.SOCK_DGRAM) as one:
        one.settimeout(wait_s(address))
        echo(one, lambda word: how(one, word, to))


def sendmmsg(one, word, to):
    name = ctypes.create_string_buffer(
        struct.pack("H", socket.AF_INET) + struct.pack("!H4s8x", to[1], socket.inet_aton(to[0]))
    )
    data = ctypes.create_string_buffer(word)
    vector = ctypes.create_string_buffer(struct.pack("PN", ctypes.addressof(data), len(word)))
    header = struct.pack("PIPNPNi4xI4x", ctypes.addressof(name), 16, ctypes.addressof(vector), 1, 0, 0, 0, 0)
    message = ctypes.create_string_buffer(header)
    assert ctypes.CDLL(None).sendmmsg(one.fileno(), message, 1, 0) == 1
    assert struct.unpack_from("I", message, 56) == (len(word),)


def count(address):
    """Send 100 datagrams, and fail with the number that came back."""
    back = 0
    with socket.socket(type=socket.SOCK_DGRAM) as one:
        one.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        one.settimeout(wait_s(address))
        for _ in range(100):
            one.sendto(b"x", (address.partition("/")[0], ECHO))
        try:
            while one.recv(1):
                back += 1
        except TimeoutError:
            raise OSError(back) from None


WAYS = {
    "open": on_open_connection,
    "connect": connect,
    "blocking": blocking,
    "connected-udp": lambda address: on_open_connection(address, socket.SOCK_DGRAM),
    "sendto": lambda address: datagram(address, lambda one, word, to: one.sendto(word, to)),
    "sendmsg": lambda address: datagram(address, lambda one, w, to: one.sendmsg([w[:3], w[3:]], [], 0, to)),
    "sendmmsg": lambda address: datagram(address, sendmmsg),
    "count": count,
}


def attempt(how, address):
    began = time.monotonic()
    try:
        WAYS[how](address)
    except TimeoutError, BlockingIOError:
        return "silence"
    except OSError as error:
        return f"{type(error).__name__} {error}"
    return str(time.monotonic() - began)


class Commands(socketserver.StreamRequestHandler):
    def handle(self):
        words = self.rfile.readline().decode().split()
        if words == ["exit"]:
            os._exit(1)
        if words:
            self.wfile.write(attempt(*words).encode())


class Stream(socketserver.BaseRequestHandler):
    def handle(self):
        while data := self.request.recv(100):
            self.request.sendall(data)


class Datagrams(socketserver.BaseRequestHandler):
    def handle(self):
        self.request[1].sendto(self.request[0], self.client_address)


def main():
    own = os.environ.get("POD_IP", "")
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    for server in (
        socketserver.ThreadingTCPServer((own, ECHO), Stream),
        socketserver.UDPServer((own, ECHO), Datagrams),
    ):
        threading.Thread(target=server.serve_forever).start()
    socketserver.ThreadingTCPServer((own, 7000), Commands).serve_forever()


if __name__ == "__main__":
    if sys.argv[1:]:
        sys.stdout.write(attempt(*sys.argv[1:]))
    else:
        main()

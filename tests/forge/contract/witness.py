"""A service that reports what it sees of its peers. Port 7000 takes a JSON list: a command and its arguments."""

import contextlib
import errno
import json
import os
import signal
import socket
import socketserver
import threading

OWN = os.environ["POD_IP"]
PEERS = 7001
WAIT_S = 0.5
streams = {}
received = {}


def record(name, stream):
    """Keep a named connection, and note the words that arrive on it until it ends."""
    words = received[name] = []
    streams[name] = stream
    with contextlib.suppress(OSError):
        for line in stream.makefile():
            words.append(line.strip())
    words.append("closed")


def open_stream(name, peer, keepalive=False):
    stream = socket.create_connection((peer, PEERS))
    if keepalive:
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option in (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT):
            stream.setsockopt(socket.IPPROTO_TCP, option, 1)
    stream.sendall(name.encode())
    stream.recv(100)
    threading.Thread(target=record, args=(name, stream)).start()


def send(name, word):
    with contextlib.suppress(OSError):
        streams[name].sendall(f"{word}\n".encode())


def call(peer, port=PEERS):
    """Return this end's address as the peer and this end see it, or why the peer did not say."""
    try:
        stream = socket.create_connection((peer, port), WAIT_S)
    except OSError as error:
        return "refused" if error.errno == errno.ECONNREFUSED else "unreachable"
    with stream, contextlib.suppress(OSError):
        stream.sendall(b"call")
        return [stream.recv(100).decode(), stream.getsockname()[0]]
    return "silent"


def datagram(peer, is_connected):
    with socket.socket(type=socket.SOCK_DGRAM) as own, contextlib.suppress(OSError):
        own.settimeout(WAIT_S)
        if is_connected:
            own.connect((peer, PEERS))
            own.send(b"?")
        else:
            own.sendto(b"?", (peer, PEERS))
        return own.recv(100).decode()
    return "silent"


def listen_everywhere():
    return serve(socketserver.ThreadingTCPServer(("", 0), Streams))


COMMANDS = {
    "address": lambda: OWN,
    "open": open_stream,
    "send": send,
    "received": received.get,
    "call": call,
    "datagram": datagram,
    "listen": listen_everywhere,
}


class Commands(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            command, *arguments = json.loads(line)
            self.wfile.write(json.dumps(COMMANDS[command](*arguments)).encode() + b"\n")


class Streams(socketserver.BaseRequestHandler):
    def handle(self):
        name = self.request.recv(100).decode()
        self.request.sendall(self.client_address[0].encode())
        record(name, self.request)


class Datagrams(socketserver.BaseRequestHandler):
    def handle(self):
        self.request[1].sendto(self.client_address[0].encode(), self.client_address)


def serve(server):
    threading.Thread(target=server.serve_forever).start()
    return server.server_address[1]


signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer.request_queue_size = 512
serve(socketserver.ThreadingTCPServer((OWN, PEERS), Streams))
serve(socketserver.UDPServer((OWN, PEERS), Datagrams))
socketserver.ThreadingTCPServer((OWN, 7000), Commands).serve_forever()

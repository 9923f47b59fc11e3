"""The program of the test pods. It echoes TCP and UDP on port 7000, and calls other pods when told to.

A test sends it a JSON list of calls on port 7001, through `kubectl exec`.
"""

import json
import socket
import socketserver
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

PORT, ORDERS = 7000, ("127.0.0.1", 7001)
opened, heard = {}, set()


class TcpEcho(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            self.wfile.write(line)


class UdpEcho(socketserver.BaseRequestHandler):
    def handle(self):
        data, channel = self.request
        heard.add(data.decode())
        channel.sendto(data, self.client_address)


def echoes(connection, timeout_s):
    token, received = uuid.uuid4().hex.encode() + b"\n", b""
    connection.settimeout(timeout_s)
    connection.sendall(token)
    while token not in received:  # the echoes of earlier, stalled calls come first
        chunk = connection.recv(4096)
        if not chunk:
            return False
        received += chunk
    return True


def tcp(address, timeout_s):
    with socket.create_connection((address, PORT), timeout_s) as connection:
        return echoes(connection, timeout_s)


def open_connection(address, timeout_s):
    if address not in opened:
        opened[address] = socket.create_connection((address, PORT), timeout_s)
    return echoes(opened[address], timeout_s)


def datagrams(address, count, text="hello"):
    """Send datagrams, and return how many came back."""
    answers = 0
    with socket.socket(type=socket.SOCK_DGRAM) as channel:
        for _ in range(count):
            channel.sendto(text.encode(), (address, PORT))
            time.sleep(0.005)
        channel.settimeout(1)
        try:
            while answers < count and channel.recv(100):
                answers += 1
        except TimeoutError:
            pass
    return answers


def udp(address, timeout_s):
    deadline = time.monotonic() + timeout_s
    while not datagrams(address, 1):
        if time.monotonic() > deadline:
            return False
    return True


def api_server(address, timeout_s):
    socket.create_connection((address, 443), timeout_s).close()
    return True


def outcome(name, *arguments):
    """Return the result of a call, or the name of its error."""
    try:
        return globals()[name](*arguments)
    except ConnectionError as error:
        return type(error).__name__


def await_end(address, timeout_s):
    """Wait, without sending, until the open connection to an address ends."""
    with opened.pop(address) as connection:
        connection.settimeout(timeout_s)
        return connection.recv(1).decode()


def hang_up(address):
    if address in opened:
        opened.pop(address).close()


def has_heard(text):
    return text in heard


def carry_out(call):
    name, *arguments = call
    try:
        return globals()[name](*arguments)
    except TimeoutError:
        return False


class Orders(socketserver.StreamRequestHandler):
    def handle(self):
        calls = json.loads(self.rfile.readline())
        with ThreadPoolExecutor(len(calls)) as pool:
            self.wfile.write(json.dumps(list(pool.map(carry_out, calls))).encode())


def serve():
    socketserver.ThreadingTCPServer.request_queue_size = 64
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    for server in (
        socketserver.ThreadingTCPServer(ORDERS, Orders),
        socketserver.UDPServer(("", PORT), UdpEcho),
        socketserver.ThreadingTCPServer(("", PORT), TcpEcho),
    ):
        threading.Thread(target=server.serve_forever).start()
    sys.stdout.write("serving\n")
    threading.Event().wait()


if __name__ == "__main__":
    serve()

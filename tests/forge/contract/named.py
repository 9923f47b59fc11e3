"""A service written for a container. Its servers answer with its host name. With an argument, it evaluates it."""

import json
import os
import select
import signal
import socket
import struct
import sys

IPV4, DUAL_STACK, TWO_SOCKETS = 7101, 7102, 7103
PRIVATE = int(os.environ.get("PRIVATE_PORT", "0"))  # on 127.0.0.1, which embedded labs share


def serve():
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(("", IPV4))
    listeners = [
        socket.create_server(("::", DUAL_STACK), family=socket.AF_INET6, dualstack_ipv6=True),
        socket.create_server(("", TWO_SOCKETS)),
        socket.create_server(("::", TWO_SOCKETS), family=socket.AF_INET6),
        socket.create_server(("127.0.0.1", PRIVATE)),
        socket.create_server(("", int(os.environ["PORT"]))),
        socket.create_server(("", IPV4)),
    ]
    name = socket.gethostname().encode()
    while True:
        for ready in select.select([udp, *listeners], [], [])[0]:
            if ready is udp:
                udp.sendto(name, udp.recvfrom(1)[1])
                continue
            with ready.accept()[0] as client:
                client.sendall(name)


def tcp(host, port=IPV4, timeout_s=None):
    with socket.create_connection((host, port), timeout_s) as stream:
        return stream.recv(100).decode()


def exchange(address, data, is_connected, receive):
    """Return the reply to a datagram, which must come from the address that it went to."""
    with socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET, socket.SOCK_DGRAM) as own:
        own.settimeout(30)
        if is_connected:
            own.connect(address)
            own.send(data)
        else:
            own.sendto(data, address)
        reply, *_, source = getattr(own, receive)(512)
    assert source[:2] == address, source
    return reply


def udp(host, is_connected=False):
    return exchange((socket.gethostbyname(host), IPV4), b"?", is_connected, "recvfrom").decode()


def strict_lookup(name, is_connected, receive, server="127.0.0.11"):
    """Look a name up as musl and c-ares do."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    query = struct.pack("!6H", 1, 0x100, 1, 0, 0, 0) + labels + b"\0\0\1\0\1"
    return socket.inet_ntoa(exchange((server, 53), query, is_connected, receive)[-4:])


def source_of_server_datagram(host):
    """Return the address from which a UDP server on 0.0.0.0 reaches *host*, which also answers it."""
    with socket.socket(type=socket.SOCK_DGRAM) as server, socket.socket(type=socket.SOCK_DGRAM) as other:
        server.bind(("", 7105))
        server.settimeout(30)
        other.bind((host, 0))
        server.sendto(b"?", other.getsockname())
        source = other.recvfrom(1)[1]
        other.sendto(b"!", source)
        assert server.recvfrom(1) == (b"!", other.getsockname())
        return source[0]


def everyone(name):
    return sorted(map(tcp, socket.gethostbyname_ex(name)[2]))


if __name__ == "__main__":
    if not sys.argv[1:]:
        serve()
    try:
        json.dump(eval(sys.argv[1]), sys.stdout)
    except OSError as error:
        json.dump(type(error).__name__, sys.stdout)
        sys.exit(1)

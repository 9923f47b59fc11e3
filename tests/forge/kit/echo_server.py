"""Echo TCP on the ports 7000 and 7001 of all addresses, and on 7002 of both IP families.

`tick` makes it send a dot twenty times a second instead. With a host as its argument, it is a client.
`hold HOST` makes it keep an idle connection to that host, and report the error that ends it.
"""

import select
import socket
import sys
import threading
import time
from contextlib import suppress


def hold(client, host):
    try:
        with socket.create_connection((host, 7000), timeout=30) as server:
            server.sendall(b"held")
            client.sendall(server.recv(100))
            while server not in select.select([client, server], [], [])[0]:
                question = client.recv(100)
                if not question:
                    return
                server.sendall(question)
                client.sendall(server.recv(100))
            client.sendall(server.recv(100) or b"end of file")
    except OSError as error:
        client.sendall(type(error).__name__.encode())


def answer(client):
    with client, suppress(OSError):
        while data := client.recv(100):
            if data.startswith(b"hold "):
                hold(client, data[5:].decode())
                return
            while data == b"tick":
                client.sendall(b".")
                time.sleep(0.05)
            client.sendall(data)


def serve(listener):
    while True:
        threading.Thread(target=answer, args=(listener.accept()[0],)).start()


if sys.argv[1:]:
    with socket.create_connection((sys.argv[1], 7000), timeout=30) as server:
        server.sendall(b"hello")
        sys.stdout.write(server.recv(100).decode())
else:
    listeners = [
        socket.create_server(("::", 7002), family=socket.AF_INET6, dualstack_ipv6=True),
        socket.create_server(("", 7001)),
        socket.create_server(("", 7000)),  # last, because the health check waits for it
    ]
    for one in listeners:
        threading.Thread(target=serve, args=(one,)).start()

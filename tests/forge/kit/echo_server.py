"""Echo TCP on the ports 7000 and 7001 of all addresses, and on 7002 of both IP families.

`tick` makes it send a dot twenty times a second instead. With a host as its argument, it is a client.
"""

import socket
import sys
import threading
import time
from contextlib import suppress


def answer(client):
    with client, suppress(OSError):
        while data := client.recv(100):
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

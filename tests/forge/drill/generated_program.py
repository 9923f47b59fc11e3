"""The services of a generated system. Run it as `python3 -c SOURCE ROLE SETTINGS`, with the settings in JSON.

A client prints STRUCK at the moment at which its bug leaves it broken. No drill reads a meaning into that word.
"""

import http.server
import json
import os
import socket
import socketserver
import sys
import threading
import time

STRUCK = "  marker-7f3a"


def run_store(port):
    """Answer each line. A consumer's READ needs its JOIN, which a restart forgets."""
    members = set()

    class Session(socketserver.StreamRequestHandler):
        def handle(self):
            for line in self.rfile:
                verb, name = line.split()
                if verb == b"JOIN":
                    members.add(name)
                self.wfile.write(b"GONE\n" if verb == b"READ" and name not in members else b"OK\n")

    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer.daemon_threads = True
    socketserver.ThreadingTCPServer(("", port), Session).serve_forever()


class Client:
    def __init__(self, name, address, settings):
        self.name = name
        self.address = address
        self.settings = settings
        self.connection = None
        self.outages = 0
        self.is_down = False

    def ask(self, verb):
        self.connection = self.connection or socket.create_connection(self.address, 2)
        try:
            self.connection.sendall(f"{verb} {self.name}\n".encode())
            return self.receive()
        finally:
            if not self.settings["keeps_connection"]:
                self.close()

    def receive(self):
        answer = self.connection.recv(16)
        if not answer:
            raise ConnectionResetError("connection closed by the store")
        return answer

    def close(self):
        if self.connection:
            self.connection.close()
        self.connection = None

    def join(self):
        while True:
            try:
                return self.ask("JOIN")
            except OSError:
                self.close()
                time.sleep(0.2)

    def work(self):
        """Do one piece of work, and return whether that succeeded."""
        try:
            self.try_work()
        except OSError as error:
            self.close()
            self.outages += not self.is_down
            self.is_down = True
            if self.settings["logs"]:
                say(f"ERROR {type(error).__name__}: {error}")
            self.meet_outage()
            return False
        return True

    def try_work(self):
        style = self.settings["style"]
        answer = self.ask("READ" if style == "consumer" else "PING")
        if self.is_down and self.settings["grumbles"]:
            threading.Thread(target=grumble, args=(1, 3), daemon=True).start()
        self.is_down = False
        if answer == b"GONE\n":
            say("ERROR the store does not know this consumer")
            if self.settings["bug"] == "joins-once":
                say(STRUCK)
            else:
                self.ask("JOIN")
        if style == "subscriber":
            self.connection.settimeout(None)
            self.receive()

    def meet_outage(self):
        bug = self.settings["bug"]
        if bug in ("dies", "exits") or (bug == "survives-once" and self.outages > 1):
            say(STRUCK)
            if bug == "exits":
                os._exit(1)
            threading.Event().wait()


def say(text):
    print(text, flush=True)  # noqa: T201


def grumble(period_s, times):
    for number in range(times):
        say(f"ERROR could not export batch {number}")
        time.sleep(period_s)


def run_web(client, port):
    class Page(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200 if client.work() else 500)
            self.end_headers()

    client.join()
    http.server.HTTPServer(("", port), Page).serve_forever()


def run_worker(client):
    if client.settings["noise_s"]:
        threading.Thread(target=grumble, args=(client.settings["noise_s"], 10**6), daemon=True).start()
    client.join()
    while True:
        time.sleep(client.settings["period_s"])
        client.work()


def main(role, text):
    settings = json.loads(text)
    if role == "store":
        return run_store(settings["port"])
    client = Client(settings["name"], (settings["store"], settings["port"]), settings)
    if role == "check":
        return client.ask("PING")
    return run_web(client, settings["own_port"]) if role == "web" else run_worker(client)


if __name__ == "__main__":
    main(*sys.argv[1:])

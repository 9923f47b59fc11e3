"""A small system for drills: a store, and clients that reconnect or have a recovery bug."""

import json

STORE = """
import socketserver
class Echo(socketserver.StreamRequestHandler):
    def handle(self):
        for line in self.rfile:
            self.wfile.write(line)
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", 7000), Echo).serve_forever()
"""
_CLIENT = """
import os, socket, sys, time
connection = None
def ask():
    global connection
    connection = connection or socket.create_connection((os.environ.get("STORE", "store"), 7000), 5)
    try:
        connection.sendall(b"ping\\n")
        if not connection.recv(9):
            raise ConnectionError("the store has closed the connection")
    except OSError:
        if os.environ["MODE"] == "fixed":
            connection = None
        raise
"""
WEB = (
    _CLIENT
    + """
import http.server
class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        ask()
        self.send_response(200)
        self.end_headers()
http.server.HTTPServer(("", 8000), Page).serve_forever()
"""
)
"""With MODE=keeps, it never replaces a dead connection."""
WORKER = (
    _CLIENT
    + """
while True:
    try:
        ask()
    except OSError:
        if connection and os.environ["MODE"] == "exits":
            raise
    time.sleep(0.1)
"""
)
"""It polls the store. With MODE=keeps it stalls silently, and with MODE=exits it crashes."""
SUBSCRIBER = (
    _CLIENT
    + """
while True:
    try:
        ask()
        connection.settimeout(None)
        connection.recv(1)
    except OSError as error:
        print("error:", error, flush=True)
    if connection and os.environ["MODE"] != "fixed":
        time.sleep(9999)
    connection = None
    time.sleep(0.1)
"""
)
"""It holds an idle connection. With MODE=keeps, it never opens another."""
FINISHER = (
    _CLIENT
    + """
has_connected = was_refused = False
while True:
    try:
        ask()
        has_connected = True
        if was_refused:
            break
    except OSError:
        was_refused = has_connected
        if was_refused and os.environ["MODE"] == "quits":
            break
    time.sleep(0.1)
"""
)
"""It exits with 0 once the store is back after a refusal. With MODE=quits, it does so at the reset."""
QUICK = ("--hold=1s", "--rest=500ms", "--rate=5", "--request-timeout=10s")


def drill(forge, *arguments, check, flags=QUICK):
    """Run a quick drill, and return its output and the rows of its JSON by target."""
    report = forge.folder.parent / "drill-report"
    done = forge("fault", "drill", f"--report={report}", *flags, *arguments, check=check)
    assert (report / "drill.json").exists(), done.stderr
    rows = json.loads((report / "drill.json").read_text())["targets"]
    return done.stdout, {row["name"]: row for row in rows}


def culprits(row):
    return [finding["service"] for finding in row["findings"]]


def pairs(forge):
    """Return the outcome of each pair in the last drill, by its caller."""
    found = json.loads((forge.folder.parent / "drill-report/drill.json").read_text())["pairs"]
    return {pair["caller"].rpartition("/")[2]: pair["outcome"] for pair in found}

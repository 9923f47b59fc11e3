"""One small project in four forms. It has a server, a store, three jobs, and a test of them all.

The jobs migrate, build assets from a file that no command names, and seed, which empties a table.
"""

import json
import sys
from enum import StrEnum

IMAGE = "praxis.test/python:days"
HEAD = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}

STORE = """
import json, os, socket
file = os.environ["DATA"] + "/tables.json"
server = socket.create_server(("", 7000))
while True:
    with server.accept()[0] as client:
        if request := client.makefile().readline():
            tables = json.load(open(file)) if os.path.exists(file) else {"schema": {}, "rows": [], "seeds": 0}
            tables |= json.loads(request)
            with open(file, "w") as out:
                json.dump(tables, out)
            client.sendall(json.dumps(tables).encode())
"""
CLIENT = """
import json, socket
def ask(address, **changes):
    with socket.create_connection(address, 30) as link:
        link.sendall(json.dumps(changes).encode() + b"\\n")
        return json.load(link.makefile())
def db(**changes):
    return ask(("db", 7000), **changes)
"""
WEB = """
import json, os, socket, sys
from client import db
from prices import PRICE
if "--with-schema" in sys.argv:
    import migrate
loaded = {"price": PRICE, "settings": open(sys.argv[2]).read(), "greeting": os.environ["GREETING"]}
loaded["texts"] = {name: open(name).read() for name in json.load(open("app/texts.json"))}
server = socket.create_server(("", 8000))
while True:
    with server.accept()[0] as client:
        if request := client.makefile().readline():
            client.sendall(json.dumps(loaded | db(**json.loads(request))).encode())
"""
MIGRATE = """
import glob
from client import db
db(schema={name: open(name).read() for name in glob.glob(open("app/series.txt").read())} | db()["schema"])
"""
SEED = """
import os, sys
from client import db
db(fixture=open(sys.argv[1]).read(), flavour=os.environ["FLAVOUR"], seeds=db()["seeds"] + 1, carts=[])
"""
ASSETS = """
from client import db
db(assets=open("ui/site.css").read())
"""
CHECK = """
import json, os, runpy, sys
def check(address):
    ask = runpy.run_path("app/client.py")["ask"]
    host, _, port = address.rpartition(":")
    seen = ask((host, int(port)))
    if os.environ["IS_NEW_LAB"]:
        ask((host, int(port)), rows=["a test's"])
        assert seen["rows"] == [], "the test sees the developer's rows"
    wanted = json.loads(os.environ["WANTED"])
    assert {name: seen[name] for name in wanted} == wanted, f"old files: {seen}"
if __name__ == "__main__":
    check(os.environ["FORGE_WEB_ADDRESS"])
"""
PYTEST = (
    'import runpy\ndef test_shop(lab): runpy.run_path("tests/check.py")["check"](str(lab.address("web")))'
)
FIRST_FILES = {
    "store/db.py": STORE,
    "app/client.py": CLIENT,
    "app/web.py": WEB,
    "app/migrate.py": MIGRATE,
    "app/seed.py": SEED,
    "app/assets.py": ASSETS,
    "ui/site.css": "0",
    "app/prices.py": "PRICE = 0",
    "app/settings.ini": "0",
    "fixture.txt": "0",
    "tests/check.py": CHECK,
    "tests/test_shop.py": PYTEST,
    "README.md": "# shop",
}
FOLDERS = ("prompts", "docs", "doc", "spec", "lib", "e2e", "app/tests", "app/testdata", ".github", "static")
NAMES = (
    "system.md",
    "README.md",
    "openapi.yaml",
    "ab_test.js",
    "test_mode.py",
    "NOTES",
    "a.spec.ts",
    "rows.csv",
)
"""The server reads some files with these folders and names, which look like those of documents and tests."""
SERIES = (
    "migrations/{:04}_more.sql",
    "sql/V{}__add_test.sql",
    "db/versions/r{}.sql",
    "app/migrations/{:04}_a.py",
)
PROGRAMS = {
    "db": "store/db.py",
    "assets": "app/assets.py",
    "release": "app/migrate.py",
    "seed": "app/seed.py fixture.txt",
    "web": "app/web.py -c app/settings.ini",
}


class Form(StrEnum):
    FORGE_YAML = "forge.yaml"
    PROCFILE = "Procfile"
    COMPOSE_MOUNT = "Compose with a mount"
    COMPOSE_BUILD = "Compose with a build"


def definition(form, lab, greeting, flavour, pasted, ignored, has_job):
    """Return the files that define the lab.

    *pasted* and *ignored* are the settings that an error has told the user to add. Without *has_job*, the
    server migrates as it starts.
    """
    programs, order = dict(PROGRAMS), _ORDER
    services = {
        "db": {"healthCheck": _tcp(7000)},
        "assets": {},
        "release": {},
        "seed": {},
        "web": {"healthCheck": _tcp(8000), "ports": ["127.0.0.1::8000"]},
    }
    env = {
        "db": {"DATA": "/data"},
        "assets": {},
        "release": {},
        "seed": {"FLAVOUR": flavour},
        "web": {"GREETING": greeting},
    }
    if not has_job:
        del services["release"], programs["release"]
        programs["web"] += " --with-schema"
        order = (_ORDER[0], ("seed", "assets", "completed"), _ORDER[-1])
    if form in (Form.COMPOSE_MOUNT, Form.COMPOSE_BUILD):
        files = _compose(form, env, programs, order)
        document = HEAD | {"include": ["compose.yaml"], "spec": {}}
    else:
        lines = {name: f"exec {sys.executable} -BS {program}" for name, program in programs.items()}
        services["db"]["volumes"] = ["data:/data"]
        for name, needed, condition in order:
            services[name]["dependsOn"] = [{"name": needed, "condition": condition}]
        for name, fields in services.items():
            fields |= {"env": env[name], "job": name in ("assets", "release", "seed")}
            if form is Form.FORGE_YAML:
                fields["command"] = lines[name].removeprefix("exec ")
        document = HEAD | {"metadata": {"name": lab}, "spec": {"volumes": [{"name": "data"}]}}
        files = {}
        if form is Form.PROCFILE:
            files["Procfile"] = "".join(f"{name}: {line}\n" for name, line in lines.items())
            document["include"] = ["Procfile"]
    if ignored:
        document["spec"]["ignoreEdits"] = ignored
    document["spec"]["services"] = [
        {"name": name, **fields, **pasted.get(name, {})} for name, fields in services.items()
    ]
    return files | {"forge.yaml": json.dumps(document)}


_ORDER = (
    ("assets", "db", "healthy"),
    ("release", "assets", "completed"),
    ("seed", "release", "completed"),
    ("web", "seed", "completed"),
)


def _compose(form, env, programs, order):
    code = (
        {"build": "."}
        if form is Form.COMPOSE_BUILD
        else {"image": IMAGE, "volumes": [".:/srv"], "working_dir": "/srv"}
    )
    services = {}
    for name, program in programs.items():
        services[name] = code | {
            "command": f"python3 -BS {program}",
            "environment": env[name],
            "stop_signal": "SIGKILL",
        }
    services["db"] |= {"image": IMAGE, "volumes": ["./store:/store:ro", "data:/data"], "working_dir": "/"}
    services["db"].pop("build", None)
    conditions = {"healthy": "service_healthy", "completed": "service_completed_successfully"}
    for name, needed, condition in order:
        services[name]["depends_on"] = {needed: {"condition": conditions[condition]}}
    services["db"]["healthcheck"] = {"test": ["CMD", "true"]}
    files = {"compose.yaml": json.dumps({"services": services, "volumes": {"data": {}}})}
    return files | {"Dockerfile": f"FROM {IMAGE}\nCOPY . /srv\nWORKDIR /srv\n"}


def _tcp(port):
    return {"type": "tcp", "port": port, "interval": "100ms", "retries": 300}

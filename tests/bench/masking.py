"""The CPU time of masking, beside the last release.

Each row masks 10 MB with 50 secrets, or brings up a lab with twenty command steps and 150 Secrets. The two
releases take turns, and each ratio is the median of the rounds' ratios.
"""

import json
import os
import random
import resource
import statistics
import string
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.kit import release

ROUNDS = 3
LINES = {
    "a label on each line": 'level=info msg="listed the orders of a customer" id={id} next_page_token="{id}" rows=20',
    "prose": "The worker {id} has finished its batch, and waits for the queue to send it the next one.",
    "JSON": '{{"level": "info", "request": "{id}", "path": "/orders/{id}", "status": 200, "ms": 12.5}}',
}
MASK = """
import sys, time
from pathlib import Path
from forge.spec.redaction.logs import LogRedactor
secrets, text = Path(sys.argv[1]).read_bytes().split(), Path(sys.argv[2]).read_text()
started = time.process_time()
LogRedactor(secrets).text(text)
print(time.process_time() - started)
"""
LAB = """
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: masking}
spec:
  runtime: {provider: embedded}
  clusters: [{name: one, stacks: [all]}]
  stacks: {all: {steps: STEPS}}
"""


def masking_s(tree, folder):
    argv = [sys.executable, "-c", MASK, folder / "secrets", folder / "log"]
    return float(subprocess.check_output(argv, cwd=tree))


def up_s(tree, folder):
    env = {**os.environ, "XDG_STATE_HOME": str(folder / "xdg")}
    forge = [sys.executable, "-m", "forge", "--config", folder / "forge.yaml"]
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    try:
        subprocess.run([*forge, "up"], cwd=tree, env=env, check=True, capture_output=True)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
    finally:
        subprocess.run([*forge, "down"], cwd=tree, env=env, check=True, capture_output=True)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def compare(title, measure, folder):
    rounds = [
        (measure(release.ROOT, folder), measure(release.source(release.NEWEST), folder))
        for _ in range(ROUNDS)
    ]
    seconds = statistics.median(ours for ours, _ in rounds)
    ratio = statistics.median(ours / theirs for ours, theirs in rounds)
    print(f"{title:24} {seconds:5.2f} s of CPU, {ratio:.2f}x that of {release.NEWEST}", flush=True)


def write_lab(folder, passwords):
    documents = []
    for number, password in enumerate(passwords):
        data = {"password": password, "url": f"postgres://app:{password}@db/orders", "user": "app"}
        secret = {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": f"s{number}"},
            "stringData": data,
        }
        documents.append(json.dumps(secret))
    (folder / "secrets.json").write_text("\n".join(documents))
    steps = [{"type": "manifest", "path": "secrets.json"}]
    steps += [{"type": "exec", "command": ["echo", str(number)]} for number in range(20)]
    (folder / "forge.yaml").write_text(LAB.replace("STEPS", json.dumps(steps)))


def main():
    chance = random.Random(0)
    passwords = ["".join(chance.choices(string.ascii_letters + string.digits, k=24)) for _ in range(150)]
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "secrets").write_text("\n".join(passwords[:50]))
        for title, line in LINES.items():
            lines = [line.format(id=chance.randrange(10**8)) for _ in range(10**7 // len(line))]
            (folder / "log").write_text("\n".join([*lines, *passwords[:50]]))
            compare(title, masking_s, folder)
        write_lab(folder, passwords)
        compare("twenty command steps", up_s, folder)

"""Builds with additional contexts, secrets and SSH keys, on real BuildKit."""

import hashlib

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from tests.forge.kit.compose import BOX, PASSWORD, write_files

pytestmark = pytest.mark.docker

COMPOSE = """\
services:
  app:
    build:
      context: app
      additional_contexts: {shared: ./lib, base: "service:base"}
      secrets: [token, {source: settings, target: npmrc}]
      ssh: [deploy=./key]
    stop_grace_period: 1s
  base: {build: base, scale: 0}
secrets:
  token: {environment: DB_PASSWORD}
  settings: {file: "./a,b.txt"}
"""
APP = """\
FROM base
COPY --from=shared note /note
RUN --mount=type=secret,id=token,required --mount=type=secret,id=npmrc,required \\
    --mount=type=ssh,id=deploy,required %s
"""
FILE_SECRET = "canary-in-a-file"


def test_a_build_gets_its_contexts_and_secrets_and_leaks_none(lab):
    key = Ed25519PrivateKey.generate().private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
    )
    files = {
        "compose.yaml": COMPOSE,
        "base/Dockerfile": f"FROM {BOX}\nRUN echo base >/base",
        "app/Dockerfile": APP % "busybox md5sum </run/secrets/token >/sum",
        "lib/note": "first",
        "a,b.txt": f"registry=local\ntoken={FILE_SECRET}\n",
        "key": key.decode(),
    }
    write_files(lab.folder, files)
    lab("up")
    expected = ["base", hashlib.md5(PASSWORD.encode(), usedforsecurity=False).hexdigest(), "-", "first"]
    assert lab.shell("app", "busybox cat /base /sum /note").split() == expected
    assert lab.is_settled()

    write_files(lab.folder, {"lib/note": "second"})
    assert "../lib/note" in lab("plan").stdout

    printing = "busybox cat /run/secrets/npmrc /run/secrets/token; exit 1"
    write_files(lab.folder, {"app/Dockerfile": APP % printing})
    failure = lab("up", "-v", check=1)
    assert "FG0711" in failure.stderr
    texts = [failure.stdout, failure.stderr, lab("config", "show").stdout]
    texts += [path.read_text(errors="replace") for path in lab.folder.glob(".forge/**/*") if path.is_file()]
    assert [text for text in texts if PASSWORD in text or FILE_SECRET in text] == []

"""A JWT issuer on this machine's loopback address, which only the embedded runtime's gateways can reach."""

import json
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import jwt
from cryptography.hazmat.primitives.asymmetric import ec

AUDIENCE = "praxis"


class Issuer:
    """Signs tokens, and serves its public key at `url` until it is closed."""

    def __init__(self) -> None:
        self._key = ec.generate_private_key(ec.SECP256R1())
        public = jwt.algorithms.ECAlgorithm.to_jwk(self._key.public_key(), as_dict=True)
        body = json.dumps({"keys": [public]}).encode()

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.send_response(200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_: object) -> None:
                """Log nothing, so that the console shows only the run's own output."""

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, name="issuer", daemon=True).start()

    def token(self, tenant: str, lifetime_s: int = 600) -> str:
        claims = {"iss": self.url, "aud": AUDIENCE, "sub": tenant, "exp": int(time.time()) + lifetime_s}
        return jwt.encode(claims, jwt.Key.load(self._key, "ES256"), "ES256")

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

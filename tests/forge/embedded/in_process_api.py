"""An in-process embedded API with a manual clock and no network."""

import json
import random
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec

from forge.embedded.api import kinds
from forge.embedded.api.auth.authn import TokenAuthenticator
from forge.embedded.api.auth.rbac import Authorizer
from forge.embedded.api.auth.reviews import AuthServices
from forge.embedded.api.auth.tokens import TokenSigner
from forge.embedded.api.cluster import SYSTEM, Cluster, User
from forge.embedded.api.controllers import bootstrap
from forge.embedded.api.handlers.dispatch import Dispatcher
from forge.embedded.api.handlers.messages import ApiRequest, ApiResponse, StreamingResponse
from forge.embedded.api.handlers.paths import parse
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.storage.journal import Journal
from forge.embedded.api.storage.store import ObjectStore

MAPS = "/api/v1/namespaces/default/configmaps"
MERGE = "application/merge-patch+json"
# A shared key is enough: no test depends on its secrecy.
_SIGNER = TokenSigner(ec.generate_private_key(ec.SECP256R1()))
kinds.load()


class InProcessApi:
    """The API without networking, stored in a file that survives restarts. Set `now` to move the clock."""

    def __init__(self, path: Path, retained: int = 10_000) -> None:
        self._path = path
        self._retained = retained
        self.now = datetime(2030, 1, 1, tzinfo=UTC)
        self._start()

    def _start(self) -> None:
        self.journal = Journal(self._path)
        store = ObjectStore(self.journal, self._retained)
        self.cluster = Cluster(store, clock=lambda: self.now, seed=random.Random(1))
        judges = AuthServices(Authorizer(store), TokenAuthenticator(self.cluster, _SIGNER), _SIGNER)
        self.service = Dispatcher(self.cluster, judges)
        self._controllers = kinds.controllers(self.cluster, judges)
        bootstrap.ensure(self.cluster)

    def restart(self) -> None:
        self.journal.close()
        self._start()

    def settle(self) -> None:
        """Run the controllers until none makes a change."""
        version = -1
        while version != self.cluster.store.version:
            version = self.cluster.store.version
            for controller in self._controllers:
                controller.step()

    def pass_time(self, seconds: float) -> None:
        self.now += timedelta(seconds=seconds)

    def ask(
        self,
        method: str,
        path: str,
        body: Any = None,
        /,
        *,
        user: User = SYSTEM,
        query: Mapping[str, str] | None = None,
        patch_type: str = MERGE,
    ) -> ApiResponse | StreamingResponse:
        headers = {
            "Content-Type": patch_type if method == "PATCH" else "application/json",
            "User-Agent": "test/1",
        }
        raw = json.dumps(body).encode() if body is not None else b""
        return self.service.handle(ApiRequest(method, parse(method, path), query or {}, headers, user, raw))

    def call(self, method: str, path: str, body: Any = None, /, **more: Any) -> tuple[int, Json]:
        """Send a non-streaming request and return (status code, document)."""
        reply = self.ask(method, path, body, **more)
        assert isinstance(reply, ApiResponse)
        return reply.code, json.loads(reply.body or b"null")

    def made(self, path: str, body: Any, /) -> Json:
        """POST an object and return the result."""
        code, document = self.call("POST", path, body)
        assert code == 201, document
        return document

    def there(self, path: str) -> bool:
        return self.call("GET", path)[0] == 200

    def objects(self, **query: str) -> tuple[dict[str, Json], str]:
        """Return the default namespace's ConfigMaps by name, and the list's resourceVersion."""
        page = self.call("GET", MAPS, query=query)[1]
        return {i["metadata"]["name"]: i for i in page["items"]}, page["metadata"]["resourceVersion"]

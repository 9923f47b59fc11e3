"""Store digests of the inputs, such as Secrets, that each workload of a cluster last started with.

The digests are HMACs under a random key, so they cannot be used to guess a Secret. The key is stored beside
the cluster's kubeconfig, which can read the Secrets themselves, and is removed with it.
"""

import hmac
import json
import os
from collections.abc import Mapping
from pathlib import Path

from forge.errors import OperationFailed
from forge.host.clusters.state_files import ClusterDirectory

_KEY_FILE = "inputs.key"
_DIGEST_FILE = "inputs.json"


class InputDigests:
    """The stored digests of the inputs, such as ConfigMaps and Secrets, of one cluster's workloads.

    They are kept by workload uid and input id. Missing or damaged files count as empty. Not thread-safe.
    """

    def __init__(self, state_dir: Path, cluster: str) -> None:
        self._folder = ClusterDirectory(state_dir, cluster)
        self._digests: dict[str, dict[str, str]]
        try:
            self._key = (self._folder.path / _KEY_FILE).read_bytes()
            # The digests are stored under an ID derived from the key. If the key file was replaced, the
            # lookup fails and they are discarded; otherwise every workload's inputs would look changed.
            stored = json.loads((self._folder.path / _DIGEST_FILE).read_bytes())[self.digest("")]
            self._digests = {uid: dict(inputs) for uid, inputs in dict(stored).items()}
        except OSError, ValueError, TypeError, KeyError:
            self._key, self._digests = os.urandom(32), {}

    def digest(self, content: str) -> str:
        return hmac.digest(self._key, content.encode(), "sha256").hex()

    def get(self, uid: str) -> Mapping[str, str]:
        return self._digests.get(uid, {})

    def put(self, uid: str, digests: Mapping[str, str]) -> None:
        """Save the digests of a workload's inputs, such as its Secrets. Raises OperationFailed FG0756."""
        if digests == self.get(uid):
            return
        self._digests[uid] = dict(digests)
        try:
            self._folder.write_file(_KEY_FILE, self._key)
            self._folder.write_file(_DIGEST_FILE, json.dumps({self.digest(""): self._digests}).encode())
        except OSError as error:
            raise OperationFailed(
                "FG0756",
                f"cannot write {self._folder.path / _DIGEST_FILE}",
                why=error.strerror or str(error),
                hint="check free space and permissions, then run `praxis-forge up` again",
            ) from error

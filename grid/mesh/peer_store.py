"""Persist SWIM peers and revision counters in a ConfigMap across restarts.

Writes use compare-and-swap. On a conflict between two leaders, the loser retries with the maximum of each
counter. Revisions are reserved in advance, so a crash never causes reuse and an idle grid rarely writes.
"""

import hashlib
from dataclasses import dataclass, field
from typing import Final

from grid.contract.names import LABEL_NETWORK, MAX_NAME, label_value
from grid.kube.api import CONFIG_MAP, GRID_NETWORK, Document, KubeApi, KubeError
from grid.mesh.checkpoint import KEY, decode_checkpoint, encode_checkpoint
from grid.swim.codec import MAX_COUNT
from grid.swim.node import EMPTY_CHECKPOINT, NodeCheckpoint

RESERVED_REVISIONS: Final = 1000
"""How many gossip revision numbers a saved checkpoint reserves, so that a restart never reuses one.

At one revision in ten seconds, the reserve lasts nearly three hours.
"""
EVERY_S: Final = 10.0


@dataclass(slots=True)
class PeerStore:
    """Loads and saves a network's SWIM checkpoint (known peers and counters) in a ConfigMap.

    `owner` is the GridNetwork's (name, uid).
    """

    kube: KubeApi
    namespace: str
    name: str
    owner: tuple[str, str]
    _stored: Document = field(default_factory=dict)
    _saved: NodeCheckpoint = EMPTY_CHECKPOINT
    _saved_at: float = 0.0
    _read: bool = field(default=False)

    async def load(self) -> NodeCheckpoint:
        """Read the checkpoint, or an empty one if it is missing or invalid. Raises KubeError."""
        try:
            found = await self.kube.get(CONFIG_MAP, self.name, self.namespace)
        except KubeError as error:
            if not error.is_missing:
                raise
            self._stored, self._saved = {}, EMPTY_CHECKPOINT
        else:
            self._stored = found
            self._saved = decode_checkpoint(str((found.get("data") or {}).get(KEY, "")))
        return self._saved

    async def save(self, memory: NodeCheckpoint, now: float) -> None:
        """Save a changed checkpoint, at most every ten seconds. Raises KubeError, and is safe to retry."""
        if self._is_saved(memory) or (self._saved_at and now - self._saved_at < EVERY_S):
            return
        wanted = reserve_revisions(memory)
        try:
            await self._write(wanted)
        except KubeError as error:
            if not (error.is_conflict or error.is_missing):
                raise
            await self._write(merge_checkpoints(wanted, await self.load()))
        self._saved_at = now

    def _is_saved(self, memory: NodeCheckpoint) -> bool:
        counts = all(
            count + RESERVED_REVISIONS // 2 <= self._saved.revisions.get(lane, 0)
            for lane, count in memory.revisions.items()
        )
        same = set(memory.peers) == set(self._saved.peers)
        return counts and same and memory.incarnation <= self._saved.incarnation

    async def _write(self, memory: NodeCheckpoint) -> None:
        write = self.kube.replace if self._stored else self.kube.create
        self._stored, self._saved = await write(CONFIG_MAP, self._document(memory)), memory

    def _document(self, memory: NodeCheckpoint) -> Document:
        """Return the stored ConfigMap, updated with a new checkpoint.

        The GridNetwork becomes its owner, unless a user created the ConfigMap.
        """
        name, uid = self.owner
        owner = {"apiVersion": GRID_NETWORK.api_version, "kind": GRID_NETWORK.name, "name": name, "uid": uid}
        new = {"name": self.name, "namespace": self.namespace, "labels": {LABEL_NETWORK: label_value(name)}}
        metadata = dict(self._stored.get("metadata", new))
        if LABEL_NETWORK in metadata.get("labels", {}):
            others = [each for each in metadata.get("ownerReferences", ()) if each["kind"] != owner["kind"]]
            metadata["ownerReferences"] = [*others, owner]
        data = {**(self._stored.get("data") or {}), KEY: encode_checkpoint(memory)}
        return {**self._stored, "metadata": metadata, "data": data}


def configmap_name(network: str) -> str:
    """Return a network's checkpoint ConfigMap name, shortened with a hash to fit 63 characters."""
    whole = f"grid-mesh-{network}"
    if len(whole) <= MAX_NAME:
        return whole
    return f"grid-mesh-{network[:40].rstrip('-.')}-{hashlib.sha256(network.encode()).hexdigest()[:8]}"


def reserve_revisions(memory: NodeCheckpoint) -> NodeCheckpoint:
    """Return a checkpoint with each revision raised by RESERVED_REVISIONS.

    A node that restarts from it thus cannot reuse a revision.
    """
    revisions = {lane: min(count + RESERVED_REVISIONS, MAX_COUNT) for lane, count in memory.revisions.items()}
    return NodeCheckpoint(memory.incarnation, revisions, memory.peers)


def merge_checkpoints(mine: NodeCheckpoint, theirs: NodeCheckpoint) -> NodeCheckpoint:
    """Merge two SWIM checkpoints, taking the higher value of each counter and the peers of *mine*."""
    lanes = {**theirs.revisions, **mine.revisions}
    revisions = {lane: max(mine.revisions.get(lane, 0), theirs.revisions.get(lane, 0)) for lane in lanes}
    return NodeCheckpoint(max(mine.incarnation, theirs.incarnation), revisions, mine.peers)

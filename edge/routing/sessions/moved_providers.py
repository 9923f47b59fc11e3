"""Find the holder of a stored response after the gateway's static candidates have been edited. No I/O.

A response ID names its provider's cluster, and the short form names a cluster after its host and port. So a
server that changes its address gets a new name, and so does the second server at one port when the first is
removed. An ID therefore also carries *marks*: short hashes of its provider, and then of the model's other
servers at that time. They tell a server that has moved from one that was there all along.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from edge.routing.sessions.response_ids import StoredResponse, cluster_tag, provider_tag
from grid.contract.overlay import Candidate
from praxis_frozen import Frozen

_MARK_BYTES: Final = 3
_MAX_MARKS: Final = 5  # each makes an ID nine characters longer


class ProviderMarks(Frozen):
    """Writes and reads the marks of response IDs. *lasting_names* replace the names of some clusters."""

    lasting_names: Mapping[str, str]

    def marks_for(self, holder: Candidate, candidates: Sequence[Candidate]) -> tuple[str, ...]:
        """Return the marks for a response that *holder*, one of its model's *candidates*, has stored."""
        others = [each for each in candidates if each.stable_id != holder.stable_id and not each.external]
        return tuple(self._mark(each) for each in [holder, *others][:_MAX_MARKS])

    def follow(self, stored: StoredResponse, candidates: Sequence[Candidate]) -> StoredResponse:
        """Return *stored* with the present tag of its provider, given its model's present *candidates*.

        If the provider is gone and the model's only server is new, that server is asked. It may be the same
        one at another address, and otherwise it answers that it has no such response.
        """
        # One server that is listed twice, under two of its models, has the same mark both times.
        marked = [provider_tag(each) for each in candidates if self._mark(each) in stored.marks[:1]]
        if marked and stored.provider not in marked:
            return replace(stored, provider=marked[0])
        if any(provider_tag(each) == stored.provider for each in candidates):
            return stored
        servers = [each for each in candidates if not each.external]
        if len(servers) == 1 and self._mark(servers[0]) not in stored.marks:
            return replace(stored, provider=provider_tag(servers[0]))
        return stored

    def _mark(self, candidate: Candidate) -> str:
        name = self.lasting_names.get(candidate.cluster, candidate.cluster)
        return cluster_tag(candidate.site, name)[:_MARK_BYTES].hex()

"""The rows of `cluster list`."""

from forge.plan.values import Observed
from praxis_frozen import Frozen


class ClusterSummary(Frozen):
    """A cluster's live state, connection details (empty if unavailable) and load-balancer pool.

    `is_name_taken` says that the lab's cluster is gone, and that someone else's now has its name.
    """

    name: str
    full_name: str
    live: Observed | None
    context: str = ""
    server: str = ""
    kubeconfig: str = ""
    pool: str = ""
    is_name_taken: bool = False

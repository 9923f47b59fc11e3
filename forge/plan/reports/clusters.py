"""The rows of `cluster list`."""

from forge.frozen import Frozen
from forge.plan.values import Observed


class ClusterSummary(Frozen):
    """A cluster's live state, connection details (empty if unavailable) and load-balancer pool."""

    name: str
    full_name: str
    live: Observed | None
    context: str = ""
    server: str = ""
    kubeconfig: str = ""
    pool: str = ""

"""The `Lifetime` enum, which says whether a service is a job or a server.

This is a module of its own, because commands that read only the state need it but not the schema.
"""

from enum import StrEnum


class Lifetime(StrEnum):
    """Whether a service is a job that ends or a server that keeps running, judged by forge.yaml.

    Attributes:
        JOB: It has `job: true`, or another service waits for its completion.
        SERVER: It has `job: false`, a port, a health check, or a policy that always restarts it.
        SERVER_OR_SETUP: A Compose service whose only sign of being a server is a health check. A container
            that sets something up and exits may have one too.
        UNKNOWN: forge.yaml gives no sign either way.
    """

    JOB = "job"
    SERVER = "server"
    SERVER_OR_SETUP = "server or set-up"
    UNKNOWN = "unknown"

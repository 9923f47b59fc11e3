"""Human-readable messages for condition reasons. Healthy states have no message."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from grid.reconcile.exposition import ScrapeReason
from grid.reconcile.world import Trust
from grid.scoring.admission import Reason

ADMISSION: Final[Mapping[Reason, str]] = {
    Reason.OPEN: "",
    Reason.AWAITING_SAMPLE: "waiting for the first metrics scrape",
    Reason.OVERLOADED: "queue or KV cache usage reached the network's enterThreshold",
    Reason.METRICS_MISSING: (
        "the metrics have no queue or KV cache value: set metricsConfig.signalNames, and "
        "queueCapacity if the queue metric is a count"
    ),
    Reason.RECOVERING: "the provider reopens after the network's recoveryHoldDown",
    Reason.PENDING: "waiting for more health check results",
    Reason.DEGRADED: "health checks return an error or a redirect",
    Reason.UNHEALTHY: "health checks get no response",
    Reason.STALE: "the provider's last report is stale",
    Reason.EXPIRED: "the last report has been stale for longer than staleCandidateTtlSeconds",
    Reason.DRAINING: "trafficPolicy.drain is existingOnly",
    Reason.DRAINED: "trafficPolicy.drain is all",
}

NO_ANSWER: Final = "no_answer"
UNTRUSTED: Final = "untrusted"
NO_TLS: Final = "TLS handshake failed: the provider's certificate is untrusted, or it does not serve TLS"
UNREAD: Final[Mapping[str, str]] = {
    UNTRUSTED: NO_TLS,
    NO_ANSWER: "the metrics endpoint is unreachable or timed out",
    ScrapeReason.REFUSED: "the metrics endpoint returned a redirect or an error",
    ScrapeReason.OVERSIZED: "the metrics response exceeds 1 MiB",
    ScrapeReason.MALFORMED: "the metrics response is not in Prometheus text format",
    ScrapeReason.POOL_MISSING: "no metric has a name label equal to metricsConfig.poolName",
}

UNHEARD: Final = "no gossip from the site's operator: it is unreachable or uses a different key"

UNPROVED: Final[Mapping[Trust, str]] = {
    Trust.PIN_MISMATCH: "the gateway's certificate matches none of trust.canonicalFingerprints",
    Trust.UNTRUSTED_ISSUER: "the gateway's certificate was not issued by the grid's CA",
    Trust.IDENTITY_MISMATCH: (
        "the gateway's certificate must have the site name as common name and tls.serverName as a DNS name"
    ),
    Trust.CERTIFICATE_EXPIRED: "the gateway's certificate has expired",
    Trust.CERTIFICATE_NOT_YET_VALID: "the gateway's certificate is not valid yet",
    Trust.TRUST_MATERIAL_INVALID: "the gateway presented no valid certificate",
    Trust.TLS_PROTOCOL_ERROR: "the gateway does not serve TLS or rejected the operator's certificate",
    Trust.CONNECTION_FAILED: "cannot connect to the site's gateway",
    Trust.CONNECT_TIMEOUT: "the connection to the site's gateway timed out",
}

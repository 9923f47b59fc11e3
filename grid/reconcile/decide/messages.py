"""Human-readable messages for condition reasons. Healthy states have no message."""

from collections.abc import Mapping
from typing import Final

from grid.mesh.model import SignatureResult
from grid.reconcile.observed_state import NO_ANSWER, UNTRUSTED, ScrapeReason, TlsResult
from grid.scoring.admission import AdmissionReason

ADMISSION: Final[Mapping[AdmissionReason, str]] = {
    AdmissionReason.OPEN: "",
    AdmissionReason.AWAITING_SAMPLE: "waiting for the first metrics scrape",
    AdmissionReason.OVERLOADED: (
        "queue or KV cache usage reached the network's enterThreshold; it gets new work only as a last resort"
    ),
    AdmissionReason.METRICS_MISSING: (
        "the metrics have no queue or KV cache value: set metricsConfig.signalNames, and "
        "queueCapacity if the queue metric is a count"
    ),
    AdmissionReason.RECOVERING: "the provider reopens after the network's recoveryHoldDown",
    AdmissionReason.PENDING: "waiting for more health check results",
    AdmissionReason.DEGRADED: "health checks or metrics report an error",
    AdmissionReason.UNHEALTHY: "health checks get no response",
    AdmissionReason.STALE: "the provider's last report is stale",
    AdmissionReason.EXPIRED: "the last report has been stale for longer than staleCandidateTtlSeconds",
    AdmissionReason.DRAINING: "trafficPolicy.drain is existingOnly",
    AdmissionReason.DRAINED: "trafficPolicy.drain is all",
}

NO_TLS: Final = "TLS handshake failed: the provider's certificate is untrusted, or it does not serve TLS"
SCRAPE_ERRORS: Final[Mapping[str, str]] = {
    UNTRUSTED: NO_TLS,
    NO_ANSWER: "the metrics endpoint is unreachable or timed out",
    ScrapeReason.REFUSED: (
        "the metrics endpoint returned a redirect or an error: check the path and bearerTokenSecretRef, "
        "whose Secret must be grid-probe-credentials; Ollama has no metrics"
    ),
    ScrapeReason.CREDENTIAL_UNUSABLE: "a Secret key that metricsConfig references is missing or invalid",
    ScrapeReason.OVERSIZED: "the metrics response exceeds 1 MiB",
    ScrapeReason.MALFORMED: (
        "the metrics response is not in Prometheus text format: check metricsConfig.path, which is "
        "/prometheus/metrics for trtllm-serve"
    ),
    ScrapeReason.POOL_MISSING: "no metric has a name label equal to metricsConfig.poolName",
}

MEMBER_DEAD: Final = "no gossip from the site's operator: it is unreachable or uses a different key"

SIGNATURES: Final[Mapping[SignatureResult, str]] = {
    SignatureResult.VERIFIED: "",
    SignatureResult.UNSIGNED: (
        "the site's state is not signed with a trusted key: upgrade its operator or pin its certificate"
    ),
    SignatureResult.REJECTED: (
        "ignoring state that is not signed with a trusted key: check the site's certificate, or set "
        "trust.signatures: Optional if its operator was downgraded"
    ),
}

PROBE_ERRORS: Final[Mapping[TlsResult, str]] = {
    TlsResult.PIN_MISMATCH: "the gateway's certificate matches none of trust.canonicalFingerprints",
    TlsResult.UNTRUSTED_ISSUER: "the gateway's certificate was not issued by the grid's CA",
    TlsResult.IDENTITY_MISMATCH: (
        "the gateway's certificate must have the DNS name <site>.<trust.domain> or, if pinned, the site name "
        "as common name and tls.serverName as a DNS name"
    ),
    TlsResult.CERTIFICATE_EXPIRED: "the gateway's certificate has expired",
    TlsResult.CERTIFICATE_NOT_YET_VALID: (
        "the gateway's certificate is not valid yet: check the clocks of both sites"
    ),
    TlsResult.TRUST_MATERIAL_INVALID: "the gateway presented no valid certificate",
    TlsResult.TLS_PROTOCOL_ERROR: "the gateway does not serve TLS or rejected the operator's certificate",
    TlsResult.CONNECTION_FAILED: "cannot connect to the site's gateway",
    TlsResult.CONNECT_TIMEOUT: "the connection to the site's gateway timed out",
}

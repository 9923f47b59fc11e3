"""Options of the `tracing` filter."""

from typing import Annotated
from urllib.parse import urlsplit

from pydantic import Field, field_validator

from edge.config.expand import FilePath
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `tracing` filter.

    Needs the `otlp` extra.

    endpoint: the collector's OTLP/HTTP URL, including `/v1/traces`.
    service_name: the `service.name` of the spans.
    sample_rate: the share of new traces that is recorded.
    follow_parent: obey the sampled flag of a client's `traceparent`; otherwise apply `sample_rate` to it too.
    authorization_file: a file with the value of the Authorization header for the collector.
    ca_path: the CA file that verifies the collector.
    timeout_ms: milliseconds allowed for one export.
    """

    endpoint: str
    service_name: Annotated[str, Field(min_length=1, max_length=256)] = "praxis-edge"
    sample_rate: Annotated[float, Field(ge=0, le=1)] = 0.01
    follow_parent: bool = True
    authorization_file: FilePath | None = None
    ca_path: FilePath | None = None
    timeout_ms: Annotated[int, Field(ge=1, le=60_000)] = 5000

    @field_validator("endpoint")
    @classmethod
    def _check_endpoint(cls, endpoint: str) -> str:
        url = urlsplit(endpoint)
        if url.scheme not in ("http", "https") or not url.hostname or url.port == 0:
            raise ValueError("must be a URL such as http://collector:4318/v1/traces")
        if "@" in url.netloc or url.query:
            raise ValueError("must have no credentials or query: use authorization_file")
        return endpoint

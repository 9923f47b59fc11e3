"""The default paths, timeouts and limits of a gateway, shared by all ways of configuring one.

`make docs` copies these values to the chart's inference.yaml.
"""

import re

# People paste the URL of one endpoint as often as the base URL.
PASTED_ENDPOINT = re.compile(r"/(chat/completions|completions|embeddings|messages|rerank|responses)$")
TIMEOUT_S = 600  # as the OpenAI and Anthropic SDKs wait
FROZEN_AFTER_S = 30  # of answering neither checks nor requests
ALIVE_PATH = "/praxis-edge-alive"  # no server implements it, so none does any work to answer
STREAM_KEEPALIVE_S = 15
PREFIX_MIN_BYTES = 1024  # a shorter prompt gains more from an idle server than from a cache
MAX_REQUEST_BYTES = 50 * 1024 * 1024
# A gateway adds the upstream's API key to the requests that it forwards. Allowing other paths would let
# clients use that key for fine-tuning, batches or loading adapters.
INFERENCE_PATHS = (
    "/v1/chat/completions",
    "/v1/completions",
    "/v1/embeddings",
    "/v1/responses",
    "/v1/responses/compact",
    "/v1/responses/input_tokens",
    "/v1/messages",
    "/v1/messages/count_tokens",
    "/v1/rerank",
    "/v1/moderations",
    "/v1/audio/speech",
    "/v1/audio/transcriptions",
    "/v1/audio/translations",
    "/v1/images/generations",
    "/v1/images/edits",
)
PATH_ALIASES = dict.fromkeys(("/rerank", "/v2/rerank", "/v1/reranking"), "/v1/rerank")
"""Other paths at which clients ask for an inference API, with the path that servers have in common."""


def without_endpoint(url: str) -> str:
    """Strip a known API endpoint from a URL, so `http://host/v1/chat/completions` becomes `http://host/v1`.

    The known endpoints are chat completions, completions, embeddings, messages, rerank and responses. A
    trailing slash after `/v1` is removed too. Any other URL is returned unchanged.
    """
    base = PASTED_ENDPOINT.sub("", url.rstrip("/"))
    return base if base.endswith("/v1") else url

"""What a gateway serves by default, in the short form and at a site without Kubernetes."""

from __future__ import annotations

TIMEOUT_S = 600  # as the OpenAI and Anthropic SDKs wait
MAX_REQUEST_BYTES = 50 * 1024 * 1024
# Other paths would lend the upstream's key for fine-tuning, batches or loading adapters.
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

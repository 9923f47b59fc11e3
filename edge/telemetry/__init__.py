"""Metrics, the log writer, request IDs and token counts."""

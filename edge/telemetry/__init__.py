"""The gateway's metrics, log writer, request IDs and trace export, and a test for model calls."""

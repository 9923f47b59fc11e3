"""The `tracing` filter: sampled OpenTelemetry spans."""

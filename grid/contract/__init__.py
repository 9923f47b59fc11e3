"""The overlay and status formats that Grid shares with gateways and verifiers. No I/O."""

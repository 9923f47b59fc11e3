"""TCP and UDP relays, which carry published ports, Services and slow links."""

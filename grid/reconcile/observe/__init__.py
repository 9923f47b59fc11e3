"""Watch the Kubernetes API, scrape providers and probe gateways to build an ObservedState."""

"""The `credential_inject` filter: add the provider's credential at the last hop."""

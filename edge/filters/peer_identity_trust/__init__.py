"""The `peer_identity_trust` filter: authorize peer gateways by client certificate."""

"""Where API keys are created, revoked and shared.

    key_store      creates, lists and revokes the keys of a key file
    names          labels keys, to tell one tenant's keys apart
    sharing        keeps the key file in step with the other gateways of a store
    shared_limits  does the same for the limits that travel with the keys

`edge.filters.api_key_auth` checks a request's key. `edge.server.key_sync` and `edge.server.key_revocation`
bring changes to a running gateway.
"""

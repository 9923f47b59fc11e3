"""The `ip_acl` filter: allow or deny client addresses."""

"""The `cors` filter: allow browsers to call the gateway from other origins."""

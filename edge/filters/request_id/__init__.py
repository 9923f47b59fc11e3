"""The `request_id` filter: give every request an ID."""

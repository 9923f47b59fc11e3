"""Get, list, create, update and delete, shared by the HTTP handlers and the in-process client."""

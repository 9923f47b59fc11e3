"""Server health: which errors count against a server, and which servers a request avoids."""

"""HTTP handlers: request parsing, dispatch by verb, discovery and response rendering."""

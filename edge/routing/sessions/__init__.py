"""Keeping a client at one server: session affinity, sticky bindings and stored responses."""

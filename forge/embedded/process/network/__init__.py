"""The network that processes see: their own `localhost`, DNS and address translation."""

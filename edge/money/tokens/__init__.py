"""Token counts: reading the usage that a response reports, and estimating it otherwise."""

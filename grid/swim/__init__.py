"""A sans-I/O implementation of the SWIM membership protocol, without sockets, clocks or threads."""

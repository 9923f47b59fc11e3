"""The command line: parse flags, call `forge.app`, print the result."""

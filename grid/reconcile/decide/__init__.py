"""Turn an ObservedState into actions, without I/O. Start reading at `pipeline`."""

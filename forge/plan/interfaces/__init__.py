"""Protocols between planning and the adapters in forge/host.

Adapters make no decisions. Their calls block, may run concurrently for different resource keys, and raise
a ForgeError that states whether anything changed. A call that waits takes its deadline from its arguments
and watches `cancel`. The fakes in tests/kit pass the same contract tests as the real adapters.
"""

"""The embedded runtime, which runs clusters and services without a container engine.

From the rest of Forge it imports only `forge.probes` and a few top-level modules, such as `forge.errors`.
"""

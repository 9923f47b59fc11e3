"""The process supervisor, which gives processes an address, mounts, restarts and logs.

The cluster daemon uses it as a library to run pods. `python -m forge.embedded.process` runs it as a daemon
for a lab's services.

It runs in callbacks on one event loop. Start processes from the main thread, because the parent-death signal
is tied to the forking thread. There is no isolation, and read-only mounts are not enforced.
"""

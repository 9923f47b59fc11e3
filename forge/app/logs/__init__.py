"""Read, follow and export the logs of a lab, and report the crashes of its services and pods.

A stream cannot be interrupted, so its thread is a daemon, which ends at the next line or with the process.
"""

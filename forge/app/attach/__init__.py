"""Attach a folder to the user's own Compose project or kind cluster, so that faults can target it.

The data types are in forge/plan/attachment.py.

- commands: `attach` and `detach`.
- lookup: brings the record up to date, since the user's tools change the system between commands.
- checks: whether the system works, before a test or a sweep begins.
"""

"""A compatibility package that keeps the `forge.kinds.steps` imports of earlier releases working.

The steps themselves are in forge/stack.
"""

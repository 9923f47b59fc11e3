"""Structural schemas: pruning, defaulting, OpenAPI validation and CEL rules.

Differences from kube-apiserver:

- CEL cost is neither estimated nor limited, because that needs kube-apiserver's cost model.
- CEL sees objects as maps. Field names and scalar comparisons are checked when the CRD is written; other type
    errors appear at run time as `no such overload`.
- CEL lacks the format and semver libraries, and indexOf and lastIndexOf on lists.
- Patterns run on Python's engine, so Unicode classes are rejected and matching may backtrack.
- Causes follow schema order, whereas kube-apiserver's order varies.
- If two anyOf or oneOf branches match equally well, the first is reported.
"""

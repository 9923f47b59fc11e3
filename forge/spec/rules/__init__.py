"""Validation rules that span several fields, registered in forge/spec/checks.py.

A rule takes an Environment and a Source and yields problems. It reads files only through `Files`.
"""

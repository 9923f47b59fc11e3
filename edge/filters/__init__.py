"""HTTP filters. They are independent of each other and do no I/O on the request path.

A configurable filter is a package with `filter.py` and `options.py`. The two are separate because mypyc
compiles the filter but cannot compile pydantic models.
"""

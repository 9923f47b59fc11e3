"""The gateway's HTTP filters, such as authentication, rate limits and routing.

Filters are independent of each other. Their hooks do no blocking I/O: a filter that needs data from elsewhere
returns WAIT, and resumes the request later.

A configurable filter is a package with `filter.py` and `options.py`. The two are separate because mypyc
compiles the filter but cannot compile pydantic models.
"""

"""Draw the requests and faults of a test as an HTML page."""

from forge.api.report.page import render_page

__all__ = ["render_page"]

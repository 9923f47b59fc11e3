"""Report a run on the terminal and as JSON, JUnit XML and a self-contained HTML page."""

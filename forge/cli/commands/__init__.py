"""One module per command group.

A command imports its use case when it runs, so `--help` and shell completion load only the command tree.
"""

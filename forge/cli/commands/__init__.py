"""The CLI commands, with one module for each group of commands.

A command imports its implementation, such as `forge.app`, only when it runs. This keeps `--help` and shell
completion fast.
"""

"""The application layer: what each `praxis-forge` command does, apart from its arguments and output.

Its functions return values and report progress through callbacks, but never print.
"""

"""Forge's decisions, as pure functions and values. This package does no I/O.

The modules here are the planner itself: values, diff, order and schedule. `diff` decides what is created,
replaced or rejected, and gives the reason. Each subpackage has the rules of one subject. `resources` has the
planned resources, `reports` the results of commands, and `interfaces` what the planner expects of adapters.
"""

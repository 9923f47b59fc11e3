"""`fault sweep`: inject each fault in turn under traffic, and say what the clients saw.

targets, selection   the faults that a lab has, and those that the user asked for
probes               the request: a URL or a command
run                  the baseline, and one round for each fault
outcomes             a round's row, from the verdicts of forge.api
report               the table, JSON and JUnit
"""

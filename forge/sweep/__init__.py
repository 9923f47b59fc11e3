"""`fault sweep`: inject each fault in turn under traffic, and say what the clients saw.

targets, workloads   the faults that a lab has, and the data that they would delete
selection            the faults that the user asked for
probes, curl_flags   the request: a URL or a command
survey, renewal      what the lab holds, and what the sweep may therefore do to it
stale_lab            the refusals for a lab with a failed service or with old code
rounds, discard      the lab: its start, and its renewal between rounds
carryover            the earlier rounds that a lab may remember
run                  the baseline, and one round for each fault
outcomes             a round's row, from the verdicts of forge.api
error_lines          the log lines that explain a broken row
intervals            the requests that belong to no row
report, page         the table, JSON and JUnit, and the opening of the HTML report
"""

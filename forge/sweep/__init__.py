"""`fault sweep`: inject each fault in turn while requests are sent, and report the effect on those requests.

targets, workloads   list the possible faults of a lab, and the data that each would delete
probe_times          works out how long a readiness probe needs to notice a fault
selection            picks the faults that the user asked for
probes, curl_flags   build the request, from a URL or a command
survey, reset        inspect the lab, and decide whether the sweep may reset it
stale_lab            refuses a lab with a failed service or with outdated code
rounds, discard      start the lab, and reset it between rounds
attached_rounds      does the same job for an attachment, which it never resets
waits, health        decide whether the lab works, or has had its time to recover
parts, callers       describe the services, and who calls whom
repair               finds the culprit of a broken lab by restarting suspects
carryover            decides whether an earlier round may have caused an outage
run                  runs the baseline, and one round for each fault
outcomes             turns a round's requests into a row of the table
logs, error_lines    read the logs, and pick the log lines that explain a broken row
estimate             predicts how long the sweep takes
intervals            counts the requests that belong to no row
report, page         format the table, JSON, JUnit and the top of the HTML report
drill                `fault drill`, which shares the requests, waits and repairs
"""

"""`fault sweep`: inject each fault in turn while requests are sent, and report the effect on those requests.

targets, nodes   list the possible faults of a lab
probe_times      works out how long a readiness probe needs to notice a fault
selection        picks the faults that the user asked for
run              runs the baseline, and one round for each fault
carryover        decides whether an earlier round may have caused an outage
outcomes         turns a round's requests into a row of the table
estimate         predicts how long the sweep takes
intervals        counts the requests that belong to no row
report, page     format the table, JSON, JUnit and the top of the HTML report
"""

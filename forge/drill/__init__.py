"""`fault drill`: make each dependency refuse its callers, and check that everything recovers by itself.

It shares the sweep's requests (probes), waits (waits), repairs (repair) and report folder.

targets    chooses the dependencies, from the observed calls
steady     finds a worker whose traffic has stopped
meter      reads the packet counters for that
run        runs the baseline, and two refusals of each target
findings   words what a refusal has left broken
outcomes   holds the result for each target
report     formats the table, the findings, JSON, JUnit and the top of the HTML report
"""

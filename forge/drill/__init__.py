"""`fault drill`: give each dependency an outage, and check that each caller comes back by itself.

baseline        finds a pace that the page sustains, and learns who calls whom
targets         chooses the dependencies, from the observed calls
run             takes each target through its outages
outage          makes one refusal or stop, and collects what it sees
stops           waits for a stopped target, and finds changed addresses
rig             holds what all outages share
meter           samples the connections and the packet counters
callers         reads from those samples who has come back
health_checks   tells a caller's own connections from those of its health check
log_watch       reads the logs of the callers that are back
lasting_errors  decides whether their errors have stopped
steady          reads from the samples whose traffic has stopped
culprits        restarts the suspects of a broken system
findings        words the result of that search
jobs            tells a finished job from a worker that has quit
verdict         decides the result of one outage
outcomes        holds the results of the targets and of their pairs
unseen          lists what a pass does not speak for
summary         words the findings and the closing lines
report          formats the table, JSON, JUnit and the top of the HTML report
"""

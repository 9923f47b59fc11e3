"""What `fault sweep` and `fault drill` share: sending requests, judging a system, and repairing it.

probes, curl_flags   build the request, from a URL or a command
patterns             matches the arguments that select targets
survey, reset        inspect the lab, and decide whether it may be reset
workloads            lists the workloads, and the data that a fault would delete
stale_lab            declines a lab with a failed service
rounds, discard      start the lab, and reset it between rounds
attached_rounds      does the same job for an attachment, which it never resets
waits, health        decide whether the lab works, or has had its time to recover
parts, callers       describe the services, and who calls whom
repair               finds the culprit of a broken lab by restarting suspects
logs, error_lines    read the logs, and pick the log lines that explain a failure
outcome, wording     the results and the sentences that both reports use
"""

"""The `usage` filter: count every request, keep the counts in a file, and cap what upstreams are paid.

filter     the request's path
tariffs    each upstream's price and caps, from the options
caps       decides whether a request fits under its caps
journal    what this process has yet to write, and the requests that wait for it
books      the transaction that writes it, and checks and reserves for those requests
presence   which processes' reservations still count
"""

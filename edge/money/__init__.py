"""Price requests, record their cost and enforce spending caps, for the `usage` and `quota` filters.

A paid request under a cap first reserves the most that it can cost. It is sent only while the spend and the
other requests' reservations are below each cap. When it ends, its charge replaces the reservation. Both are
kept in one SQLite file, the usage file, so the caps hold across processes and restarts.

    usage_ledger   the totals in memory, for the admin listener
    caps           decides whether a request fits under its caps and its tenant's budget
    periods        when a cap starts again
    transaction    adds to the usage file, and checks and reserves for paid requests
    month_totals   the few totals that such a check reads
    reservations   the tables of the running and waiting requests
    liveness_lock  which processes' reservations still count
    shares         what each gateway of a store has spent, with `books`, `runs`, `copies` and `breakdowns`
    bill           the report for all those gateways; `file_totals` has the rows of one or more files
    tenant_spend   each tenant's spend, for Grid's budgets
"""

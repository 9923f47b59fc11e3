"""Price requests, record their cost and enforce spending caps, for the `usage` and `quota` filters.

A paid request under a cap first reserves the most that it can cost. It is sent only while the spend and the
other requests' reservations are below each cap. When it ends, its charge replaces the reservation. Both are
kept in one SQLite file, the usage file, so the caps hold across processes and restarts.

    tariffs        each upstream's prices and caps, whose settings are in `edge.config.spending`
    token_usage    reads the tokens that an answer reports, with `usage_fields` and `usage_scanner`
    model_text     estimates tokens that are not reported
    usage_ledger   the totals in memory, for the admin listener
    units          reads what an answer used
    price_list     prices those units
    free_routes    decides whether a route costs nothing
    caps           decides whether a request fits under its caps and its tenant's budget
    periods        when a cap starts again
    schema         the tables of the usage file, which `connection` opens
    usage_file     the totals by day, key and model
    charges        what the USD in those totals consist of
    transaction    adds to that file, and checks and reserves for paid requests
    month_totals   the few totals that such a check reads
    reservations   the tables of the running and waiting requests
    liveness_lock  which processes' reservations still count
    correction     books a day again, after a wrong price; `shared_correction` does so for a whole store
    shares         what each gateway of a store has spent, with `books`, `runs`, `copies` and `breakdowns`
    bill           the report for all those gateways; `file_totals` has the rows of one or more files
    tenant_spend   each tenant's spend, for Grid's budgets
"""

"""What requests cost and what may be spent, for the `usage` and `quota` filters.

tariffs        each upstream's price and caps, whose settings are in `edge.config.spending`
price_list     the prices that the operator typed, and the published ones for the rest
caps           decides whether a request fits under its caps and its tenant's budget
periods        when a cap starts again
usage_file     the totals by day, key and model
charges        what the USD in those totals consist of
transaction    adds to that file, and checks and reserves for paid requests
reservations   the tables of the running and waiting requests
liveness_lock  which processes' reservations still count
correction     books a day again, after a wrong price
tenant_spend   each tenant's spend, for Grid's budgets
"""

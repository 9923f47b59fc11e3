"""What requests cost and what may be spent, for the `usage` and `quota` filters.

tariffs        each upstream's price and caps, whose settings are in `edge.config.spending`
caps           decides whether a request fits under its caps
usage_file     the totals by day, key and model
transaction    adds to that file, and checks and reserves for paid requests
liveness_lock  which processes' reservations still count
tenant_spend   each tenant's spend, for Grid's budgets
"""

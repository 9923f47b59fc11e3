# Service level indicators and burn-rate alerts. docs/guides/gateway/operations.md states the objectives.
groups:
  - name: praxis-slo
    rules:
      # `or` gives 0 instead of no data while there are requests and no 5xx has ever occurred.
      - record: praxis:errors:ratio_rate5m
        expr: |
          (sum(rate(praxis_http_requests_total{job="praxis-edge", status_class="5xx"}[5m])) or vector(0))
          / sum(rate(praxis_http_requests_total{job="praxis-edge"}[5m]))
      - record: praxis:errors:ratio_rate30m
        expr: |
          (sum(rate(praxis_http_requests_total{job="praxis-edge", status_class="5xx"}[30m])) or vector(0))
          / sum(rate(praxis_http_requests_total{job="praxis-edge"}[30m]))
      - record: praxis:errors:ratio_rate1h
        expr: |
          (sum(rate(praxis_http_requests_total{job="praxis-edge", status_class="5xx"}[1h])) or vector(0))
          / sum(rate(praxis_http_requests_total{job="praxis-edge"}[1h]))
      - record: praxis:errors:ratio_rate6h
        expr: |
          (sum(rate(praxis_http_requests_total{job="praxis-edge", status_class="5xx"}[6h])) or vector(0))
          / sum(rate(praxis_http_requests_total{job="praxis-edge"}[6h]))
      - record: praxis:slow_first_tokens:ratio_rate5m
        expr: |
          1 - sum(rate(praxis_first_token_seconds_bucket{job="praxis-edge", le="2.5"}[5m]))
          / sum(rate(praxis_first_token_seconds_count{job="praxis-edge"}[5m]))
      - record: praxis:slow_first_tokens:ratio_rate30m
        expr: |
          1 - sum(rate(praxis_first_token_seconds_bucket{job="praxis-edge", le="2.5"}[30m]))
          / sum(rate(praxis_first_token_seconds_count{job="praxis-edge"}[30m]))
      - record: praxis:slow_first_tokens:ratio_rate1h
        expr: |
          1 - sum(rate(praxis_first_token_seconds_bucket{job="praxis-edge", le="2.5"}[1h]))
          / sum(rate(praxis_first_token_seconds_count{job="praxis-edge"}[1h]))
      - record: praxis:slow_first_tokens:ratio_rate6h
        expr: |
          1 - sum(rate(praxis_first_token_seconds_bucket{job="praxis-edge", le="2.5"}[6h]))
          / sum(rate(praxis_first_token_seconds_count{job="praxis-edge"}[6h]))

      # At 14.4 times the allowed rate, 2% of a 30-day budget goes in an hour; at 6 times, 5% in six hours.
      - alert: PraxisErrorBudgetFastBurn
        expr: praxis:errors:ratio_rate1h > 14.4 * 0.001 and praxis:errors:ratio_rate5m > 14.4 * 0.001
        for: 2m
        labels: {severity: page}
        annotations: {summary: "Too many requests fail for the 99.9% objective."}
      - alert: PraxisErrorBudgetSlowBurn
        expr: praxis:errors:ratio_rate6h > 6 * 0.001 and praxis:errors:ratio_rate30m > 6 * 0.001
        for: 15m
        labels: {severity: ticket}
        annotations: {summary: "Too many requests fail for the 99.9% objective."}
      - alert: PraxisLatencyBudgetFastBurn
        expr: praxis:slow_first_tokens:ratio_rate1h > 14.4 * 0.01 and praxis:slow_first_tokens:ratio_rate5m > 14.4 * 0.01
        for: 2m
        labels: {severity: page}
        annotations: {summary: "Too many first tokens take over 2.5 s for the 99% objective."}
      - alert: PraxisLatencyBudgetSlowBurn
        expr: praxis:slow_first_tokens:ratio_rate6h > 6 * 0.01 and praxis:slow_first_tokens:ratio_rate30m > 6 * 0.01
        for: 15m
        labels: {severity: ticket}
        annotations: {summary: "Too many first tokens take over 2.5 s for the 99% objective."}

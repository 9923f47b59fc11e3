# Run with: promtool test rules rules_test.yaml
rule_files: [../../../edge/deploy/rules/*.yaml, rules/*.yaml]
evaluation_interval: 1m

tests:
  - name: a healthy fleet raises nothing, also before its first 5xx
    interval: 1m
    input_series:
      - {series: 'up{job="praxis-edge", edge="a"}', values: 1x70}
      - {series: 'up{job="traffic-manager"}', values: 1x70}
      - {series: 'praxis_ready{job="praxis-edge", edge="a"}', values: 1x70}
      - {series: 'praxis_store_up{job="praxis-edge", edge="a"}', values: 1x70}
      - {series: 'praxis_certificate_expiry_timestamp_seconds{job="praxis-edge", edge="a"}', values: 2592000x70}
      - {series: 'praxis_overlay_age_seconds{job="praxis-edge", edge="a"}', values: 150x70}
      - {series: 'praxis_overlay_age_state{job="praxis-edge", edge="a", state="ok"}', values: 1x70}
      - {series: 'praxis_overlay_age_state{job="praxis-edge", edge="a", state="degraded"}', values: 0+0x70}
      - {series: 'praxis_overlay_rejections_total{job="praxis-edge", edge="a"}', values: 3x70}
      - {series: 'praxis_config_reloads_total{job="praxis-edge", edge="a", outcome="applied"}', values: 0+1x70}
      - {series: 'praxis_overload_rejects_total{job="praxis-edge", edge="a", reason="draining"}', values: 0+1x70}
      - {series: 'praxis_http_requests_total{job="praxis-edge", status_class="2xx"}', values: 0+900x70}
      - {series: 'praxis_http_requests_total{job="praxis-edge", status_class="4xx"}', values: 0+100x70}
      - {series: 'praxis_first_token_seconds_bucket{job="praxis-edge", le="2.5"}', values: 0+995x70}
      - {series: 'praxis_first_token_seconds_count{job="praxis-edge"}', values: 0+1000x70}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 70m, exp_samples: []}
      - {expr: "sum(praxis:errors:ratio_rate5m)", eval_time: 70m, exp_samples: [{labels: "{}", value: 0}]}

  - name: a fast burn pages, and stops paging soon after it ends
    interval: 1m
    input_series:
      - {series: 'praxis_http_requests_total{job="praxis-edge", status_class="2xx"}', values: 0+980x80}
      - {series: 'praxis_http_requests_total{job="praxis-edge", status_class="5xx"}', values: 0+20x60 1200x20}
      - {series: 'praxis_first_token_seconds_bucket{job="praxis-edge", le="2.5"}', values: 0+800x60 49000+1000x19}
      - {series: 'praxis_first_token_seconds_count{job="praxis-edge"}', values: 0+1000x80}
    alert_rule_test:
      - alertname: PraxisErrorBudgetFastBurn
        eval_time: 60m
        exp_alerts: [{exp_labels: {severity: page}, exp_annotations: &errors {summary: "Too many requests fail for the 99.9% objective."}}]
      - alertname: PraxisLatencyBudgetFastBurn
        eval_time: 60m
        exp_alerts: [{exp_labels: {severity: page}, exp_annotations: &slow {summary: "Too many first tokens take over 2.5 s for the 99% objective."}}]
      - {alertname: PraxisErrorBudgetFastBurn, eval_time: 66m}
      - {alertname: PraxisLatencyBudgetFastBurn, eval_time: 66m}

  - name: a slow burn opens a ticket and does not page
    interval: 1m
    input_series:
      - {series: 'praxis_http_requests_total{job="praxis-edge", status_class="2xx"}', values: 0+990x60}
      - {series: 'praxis_http_requests_total{job="praxis-edge", status_class="5xx"}', values: 0+10x60}
      - {series: 'praxis_first_token_seconds_bucket{job="praxis-edge", le="2.5"}', values: 0+900x60}
      - {series: 'praxis_first_token_seconds_count{job="praxis-edge"}', values: 0+1000x60}
    alert_rule_test:
      - {alertname: PraxisErrorBudgetSlowBurn, eval_time: 60m, exp_alerts: [{exp_labels: {severity: ticket}, exp_annotations: *errors}]}
      - {alertname: PraxisLatencyBudgetSlowBurn, eval_time: 60m, exp_alerts: [{exp_labels: {severity: ticket}, exp_annotations: *slow}]}
      - {alertname: PraxisErrorBudgetFastBurn, eval_time: 60m}
      - {alertname: PraxisLatencyBudgetFastBurn, eval_time: 60m}

  - name: one lost edge is a ticket, and the last one pages
    interval: 1m
    input_series:
      - {series: 'up{job="praxis-edge", edge="a"}', values: 1 0x20}
      - {series: 'praxis_ready{job="praxis-edge", edge="a"}', values: 1 stale}
      - {series: 'praxis_ready{job="praxis-edge", edge="b"}', values: 1x9 0x10}
    alert_rule_test:
      - {alertname: PraxisEdgeDown, eval_time: 1m}
      - alertname: PraxisEdgeDown
        eval_time: 2m
        exp_alerts: [{exp_labels: {severity: ticket, job: praxis-edge, edge: a}, exp_annotations: {summary: Edge a does not answer scrapes.}}]
      - {alertname: PraxisNoEdgeReady, eval_time: 9m}
      - alertname: PraxisNoEdgeReady
        eval_time: 11m
        exp_alerts: &none [{exp_labels: {severity: page}, exp_annotations: {summary: No edge is ready.}}]
      - {alertname: PraxisEdgeNotReady, eval_time: 13m}
      - alertname: PraxisEdgeNotReady
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: ticket, job: praxis-edge, edge: b}
            exp_annotations: {summary: Edge b is out of rotation; its /readyz gives the reason.}

  - name: nothing answers scrapes
    interval: 1m
    input_series:
      - {series: 'up{job="traffic-manager"}', values: 0+0x5}
    alert_rule_test:
      - {alertname: PraxisNoEdgeReady, eval_time: 2m, exp_alerts: *none}
      - alertname: PraxisTrafficManagerDown
        eval_time: 2m
        exp_alerts: [{exp_labels: {severity: page, job: traffic-manager}, exp_annotations: {summary: The traffic manager does not answer scrapes.}}]

  - name: an edge that still serves reports each cause
    interval: 1m
    input_series:
      - {series: 'praxis_store_up{job="praxis-edge", edge="a"}', values: 1 0x10}
      - {series: 'praxis_overlay_age_state{job="praxis-edge", edge="a", state="degraded"}', values: 0 1x10}
      - {series: 'praxis_overlay_rejections_total{job="praxis-edge", edge="a", reason="digest"}', values: 0 0 1x10}
      - {series: 'praxis_config_reloads_total{job="praxis-edge", edge="a", outcome="rejected"}', values: 0 0 1x10}
      - {series: 'praxis_overload_rejects_total{job="praxis-edge", edge="a", reason="memory"}', values: 0+5x10}
      - {series: 'praxis_certificate_expiry_timestamp_seconds{job="praxis-edge", edge="a"}', values: 1700000x10}
    alert_rule_test:
      - alertname: PraxisStoreDown
        eval_time: 8m
        exp_alerts: [{exp_labels: &job {severity: ticket, job: praxis-edge, edge: a}, exp_annotations: {summary: Edge a shares no quotas or sessions.}}]
      - alertname: PraxisOverlayStale
        eval_time: 8m
        exp_alerts: [{exp_labels: *job, exp_annotations: {summary: Edge a gets no new overlay.}}]
      - alertname: PraxisCertificateExpiring
        eval_time: 8m
        exp_alerts: [{exp_labels: *job, exp_annotations: {summary: A certificate of edge a expires within three weeks.}}]
      - alertname: PraxisOverlayRejected
        eval_time: 8m
        exp_alerts: [{exp_labels: &edge {severity: ticket, edge: a}, exp_annotations: {summary: Edge a rejected an overlay.}}]
      - alertname: PraxisConfigRejected
        eval_time: 8m
        exp_alerts: [{exp_labels: *edge, exp_annotations: {summary: Edge a rejected a configuration.}}]
      - alertname: PraxisSheddingLoad
        eval_time: 8m
        exp_alerts: [{exp_labels: *edge, exp_annotations: {summary: Edge a is at a capacity limit.}}]

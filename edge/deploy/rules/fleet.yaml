# Alerts on causes. Those on symptoms are in slo.yaml.
groups:
  - name: praxis-fleet
    rules:
      - alert: PraxisNoEdgeReady
        expr: (sum(praxis_ready{job="praxis-edge"}) or vector(0)) == 0
        for: 30s
        labels: {severity: page}
        annotations: {summary: "No edge is ready."}
      - alert: PraxisEdgeDown
        expr: up{job="praxis-edge"} == 0
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "Edge {{ $labels.edge }} does not answer scrapes."}
      - alert: PraxisEdgeNotReady
        expr: praxis_ready{job="praxis-edge"} == 0
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "Edge {{ $labels.edge }} is out of rotation; its /readyz gives the reason."}
      - alert: PraxisStoreDown
        expr: praxis_store_up{job="praxis-edge"} == 0
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "Edge {{ $labels.edge }} shares no quotas or sessions."}
      # Each gateway judges the age by its own `overlay_age` settings.
      - alert: PraxisOverlayStale
        expr: sum by (job, edge) (praxis_overlay_age_state{job="praxis-edge", state=~"degraded|not_ready|expired"}) > 0
        for: 1m
        labels: {severity: ticket}
        annotations: {summary: "Edge {{ $labels.edge }} gets no new overlay."}
      - alert: PraxisOverlayRejected
        expr: sum by (edge) (increase(praxis_overlay_rejections_total{job="praxis-edge"}[10m])) > 0
        labels: {severity: ticket}
        annotations: {summary: "Edge {{ $labels.edge }} rejected an overlay."}
      - alert: PraxisConfigRejected
        expr: sum by (edge) (increase(praxis_config_reloads_total{job="praxis-edge", outcome="rejected"}[10m])) > 0
        labels: {severity: ticket}
        annotations: {summary: "Edge {{ $labels.edge }} rejected a configuration."}
      - alert: PraxisSheddingLoad
        expr: sum by (edge) (rate(praxis_overload_rejects_total{job="praxis-edge", reason!="draining"}[5m])) > 0
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "Edge {{ $labels.edge }} is at a capacity limit."}
      - alert: PraxisCertificateExpiring
        expr: praxis_certificate_expiry_timestamp_seconds{job="praxis-edge"} - time() < 21 * 86400
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "A certificate of edge {{ $labels.edge }} expires within three weeks."}

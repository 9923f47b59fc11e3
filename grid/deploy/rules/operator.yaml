groups:
  - name: grid-operator
    rules:
      - alert: GridNoLeader
        expr: (sum(grid_leader{job="grid-operator"}) or vector(0)) == 0
        for: 2m
        labels: {severity: page}
        annotations: {summary: "No operator leads, so the overlays will expire."}
      - alert: GridOperatorDown
        expr: up{job="grid-operator"} == 0
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "Operator {{ $labels.instance }} does not answer scrapes."}
      - alert: GridWritesFailing
        expr: sum(rate(grid_actions_total{job="grid-operator", outcome="failed"}[5m])) > 0
        for: 10m
        labels: {severity: ticket}
        annotations: {summary: "The operator's writes to the API server keep failing."}
      # A former leader keeps its last counts.
      - alert: GridSiteUnreachable
        expr: |
          sum(grid_sites{job="grid-operator", phase="Unreachable"} and on (instance) grid_leader{job="grid-operator"} == 1) > 0
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "A site is unreachable; `kubectl get gridsites` shows which."}
      - alert: GridLimitNotApplied
        expr: |
          grid_limits_not_applied{job="grid-operator"} > 0 and on (instance) grid_leader{job="grid-operator"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "A budget or cap misses spend; the GridNetwork's condition LimitsApplied says why."}
      - alert: GridGossipWithoutTcp
        expr: grid_mesh_tcp_unreachable{job="grid-operator"} > 0
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "Only UDP reaches a site of {{ $labels.network }}; its condition StateFetchable says which."}
      - alert: GridCertificateExpiring
        expr: |
          grid_certificate_renewal_timestamp_seconds{job="grid-operator"} < time()
          and on (instance) grid_leader{job="grid-operator"} == 1
        for: 5m
        labels: {severity: ticket}
        annotations: {summary: "The {{ $labels.certificate }} certificate expires soon; this site's GridSite says when."}

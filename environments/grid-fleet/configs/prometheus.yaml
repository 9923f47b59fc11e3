# The rules and the dashboard rely on these job names and on the `edge` label.
global:
  scrape_interval: 2s
  evaluation_interval: 2s

rule_files: [../rules/*.yaml]

scrape_configs:
  - job_name: praxis-edge
    static_configs:
      - {targets: ["{{ services.grid-edge-us-east.address }}:9901"], labels: {edge: us-east}}
      - {targets: ["{{ services.grid-edge-eu-west.address }}:9901"], labels: {edge: eu-west}}
  - job_name: grid-overlay-sync
    static_configs:
      - {targets: ["{{ services.grid-overlay-sync-us-east.address }}:9902"], labels: {edge: us-east}}
      - {targets: ["{{ services.grid-overlay-sync-eu-west.address }}:9902"], labels: {edge: eu-west}}
  - job_name: traffic-manager
    static_configs:
      - targets: ["{{ services.grid-traffic-manager.address }}:8404"]

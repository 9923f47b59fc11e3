# Three Redis servers, each with a Sentinel, and the tests in test_sentinel.py. Run `pytest` here.
# It runs on Docker, or without any container engine if redis-server is installed.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: redis-sentinel
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: auto
  images:
    # The embedded runtime runs each service's args directly.
    - name: redis:7.2
      process: []
  lists:
    nodes: [n1, n2, n3]
  services:
    - repeat: node in lists.nodes
      name: "{{ node }}"
      image: redis:7.2
      network: environment
      args: [sh, /node/start.sh]
      env:
        OWN: "{{ services.{{ node }}.address }}"
        FIRST_PRIMARY: "{{ services.n1.address }}"
        NODES: "{{ services.n1.address }} {{ services.n2.address }} {{ services.n3.address }}"
      volumes:
        - source: node
          target: /node
          readOnly: true
      ports:
        - bindAddress: 127.0.0.1
          host: 0  # Forge picks a free port
          container: 6379
      healthCheck:
        type: tcp
        port: 26379
        interval: 200ms
        timeout: 1s
        retries: 100

# A proxy in front of a primary and a standby, with the tests in test_failover.py. Run `pytest` here.
# It runs on Docker, or without any container engine.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: failover
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: auto
  images:
    # The embedded runtime runs each service's args directly.
    - name: python:3.15-slim
      process: []
  lists:
    servers: [primary, standby]
  services:
    - repeat: server in lists.servers
      name: "{{ server }}"
      image: python:3.15-slim
      network: environment
      args: [python3, /app/server.py, "{{ server }}"]
      restartOnChange: [app]
      volumes:
        - source: app
          target: /app
          readOnly: true
      healthCheck:
        type: tcp
        port: 8080
        interval: 200ms
        timeout: 1s
        retries: 100
    - name: proxy
      image: python:3.15-slim
      network: environment
      args:
        - python3
        - /app/server.py
        - proxy
        - "{{ services.primary.address }}"
        - "{{ services.standby.address }}"
      restartOnChange: [app]
      volumes:
        - source: app
          target: /app
          readOnly: true
      ports:
        - bindAddress: 127.0.0.1
          host: 0  # Forge picks a free port
          container: 8080
      healthCheck:
        type: tcp
        port: 8080
        interval: 200ms
        timeout: 1s
        retries: 100

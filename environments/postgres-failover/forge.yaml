# A PostgreSQL primary with one standby, and the tests in test_postgres.py.
# Run `pip install pytest "psycopg[binary]"`, and then `pytest` here.
# It runs on Docker, or without any container engine if PostgreSQL is installed.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: postgres-failover
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: auto
  images:
    # The embedded runtime runs each service's entrypoint directly.
    - name: postgres:15
      process: []
  secrets:
    - name: password
  lists:
    nodes: [primary, standby]
  services:
    - repeat: node in lists.nodes
      name: "{{ node }}"
      image: postgres:15
      network: environment
      user: postgres
      workingDir: /tmp
      entrypoint: [sh, /node/start.sh]
      env:
        OWN: "{{ services.{{ node }}.address }}"
        PRIMARY: "{{ services.primary.address }}"
        STANDBY: "{{ services.standby.address }}"
      secrets:
        PGPASSWORD: password
      volumes:
        - source: node
          target: /node
          readOnly: true
      ports:
        - bindAddress: 127.0.0.1
          host: 0  # Forge picks a free port
          container: 5432
      healthCheck:
        type: tcp
        port: 5432
        interval: 500ms
        timeout: 1s
        retries: 120

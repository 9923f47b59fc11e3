# Two NATS servers that differ only in when they sync, and the tests in test_power_loss.py. Run `pytest` here.
# It runs on Docker, or without any container engine if nats-server 2.10 or later is installed.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: nats-power-loss
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: auto
  images:
    - name: nats:2.15
      process: [nats-server]  # what the embedded runtime runs in its place
  volumes:
    # With a size, a volume is a disk of its own, which can lose power.
    - name: sync-default
      size: 256m
      keep: false
    - name: sync-always
      size: 256m
      keep: false
  lists:
    servers: [sync-default, sync-always]
  services:
    - repeat: server in lists.servers
      name: "{{ server }}"
      image: nats:2.15
      network: environment
      args:
        - "--config=/node/{{ server }}.conf"
        - "--addr={{ services.{{ server }}.address }}"
        - --store_dir=/data
      volumes:
        - source: node
          target: /node
          readOnly: true
        - name: "{{ server }}"
          target: /data
      ports:
        - bindAddress: 127.0.0.1
          host: 0  # Forge picks a free port
          container: 4222
      healthCheck:
        type: tcp
        port: 4222
        interval: 200ms
        timeout: 1s
        retries: 100

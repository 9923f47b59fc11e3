# Three etcd members that authenticate each other with TLS, and the tests in test_etcd.py. Run `pytest` here.
# It runs on Docker, or without any container engine if etcd is installed.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: etcd-reads
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: auto
  images:
    # The embedded runtime runs each service's args directly.
    - name: quay.io/coreos/etcd:v3.6.5
      process: []
  lists:
    nodes: [n1, n2, n3]
  certificates:
    authorities:
      - name: peers
    leaves:
      # etcd refuses a peer that connects from another address than its certificate names.
      - repeat: node in lists.nodes
        name: "{{ node }}"
        authority: peers
        sans:
          ip: ["{{ services.{{ node }}.address }}"]
  services:
    - repeat: node in lists.nodes
      name: "{{ node }}"
      image: quay.io/coreos/etcd:v3.6.5
      network: environment
      workingDir: /tmp
      args:
        - etcd
        - --name={{ node }}
        - --listen-client-urls=http://{{ services.{{ node }}.address }}:2379
        - --advertise-client-urls=http://{{ services.{{ node }}.address }}:2379
        - --listen-peer-urls=https://{{ services.{{ node }}.address }}:2380
        - --initial-advertise-peer-urls=https://{{ services.{{ node }}.address }}:2380
        - "--initial-cluster=\
          n1=https://{{ services.n1.address }}:2380,\
          n2=https://{{ services.n2.address }}:2380,\
          n3=https://{{ services.n3.address }}:2380"
        - --peer-client-cert-auth
        - --peer-cert-file=/tls/tls.crt
        - --peer-key-file=/tls/tls.key
        - --peer-trusted-ca-file=/tls/ca.crt
      volumes:
        - source: .forge/runtime/certs/{{ node }}
          target: /tls
          readOnly: true
      ports:
        - bindAddress: 127.0.0.1
          host: 0  # Forge picks a free port
          container: 2379
      healthCheck:
        type: http  # it passes only with a quorum
        port: 2379
        path: /health
        retries: 20

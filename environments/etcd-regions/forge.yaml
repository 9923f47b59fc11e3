# One etcd cluster across three Kubernetes clusters. The members peer over pod addresses,
# with TLS from one intermediate CA for each region. After `praxis-forge up`, try:
#
#   praxis-forge fault partition east
#   praxis-forge cluster kubectl west -- exec etcd-0 -- \
#     etcdctl --endpoints https://etcd.default.svc.north.forge.test:2379 put colour red
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: etcd-regions
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: docker
    clusterPrefix: etcd

  lists:
    regions: [east, west, north]  # --initial-cluster in etcd.yaml names them too

  # Clusters of one flat network reach each other's Services as NAME.NAMESPACE.svc.CLUSTER.forge.test.
  clusters:
    - repeat: region in lists.regions
      name: "{{ region }}"
      flatNetwork: regions
      stacks: [etcd]

  certificates:
    authorities:
      - name: root-ca
      - repeat: region in lists.regions
        name: "{{ region }}-ca"
        parent: root-ca
    leaves:
      - repeat: region in lists.regions
        name: "{{ region }}-etcd"
        authority: "{{ region }}-ca"
        sans:
          dns:
            - etcd-0.peers.default.svc.{{ region }}.forge.test
            - etcd.default.svc.{{ region }}.forge.test
        secrets:
          - cluster: "{{ region }}"
            name: etcd-tls

  stacks:
    etcd:
      steps:
        - type: template-manifest
          path: etcd.yaml
        # A member is ready once it is part of a quorum.
        - type: wait
          resource: pod/etcd-0
          condition: ready
          timeout: 5m

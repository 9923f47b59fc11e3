# Gives the member's pod a name. Peers need it before the pod is ready.
apiVersion: v1
kind: Service
metadata:
  name: peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: etcd
---
apiVersion: v1
kind: Service
metadata:
  name: etcd
spec:
  selector:
    app: etcd
  ports:
    - name: client
      port: 2379
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: etcd
spec:
  serviceName: peers
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: etcd
  template:
    metadata:
      labels:
        app: etcd
    spec:
      enableServiceLinks: false  # etcd reads every ETCD_ variable as a flag
      containers:
        - name: etcd
          image: quay.io/coreos/etcd:v3.6.5
          command:
            - etcd
            - --name={{ cluster.name }}
            - --pre-vote  # a member that returns from a partition does not unseat the leader
            - --data-dir=/data/etcd
            - --listen-peer-urls=https://0.0.0.0:2380
            - --listen-client-urls=https://0.0.0.0:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls=https://etcd.default.svc.{{ cluster.name }}.forge.test:2379
            - --initial-advertise-peer-urls=https://etcd-0.peers.default.svc.{{ cluster.name }}.forge.test:2380
            - "--initial-cluster=\
              east=https://etcd-0.peers.default.svc.east.forge.test:2380,\
              west=https://etcd-0.peers.default.svc.west.forge.test:2380,\
              north=https://etcd-0.peers.default.svc.north.forge.test:2380"
            - --client-cert-auth
            - --cert-file=/tls/tls.crt
            - --key-file=/tls/tls.key
            - --trusted-ca-file=/tls/ca.crt
            - --peer-client-cert-auth
            - --peer-cert-file=/tls/tls.crt
            - --peer-key-file=/tls/tls.key
            - --peer-trusted-ca-file=/tls/ca.crt
          env:
            - name: ETCDCTL_CACERT
              value: /tls/ca.crt
            - name: ETCDCTL_CERT
              value: /tls/tls.crt
            - name: ETCDCTL_KEY
              value: /tls/tls.key
          readinessProbe:
            httpGet:
              path: /health
              port: 2381
            periodSeconds: 2
            failureThreshold: 10  # an election must not take the survivors out of their Services
          volumeMounts:
            - name: tls
              mountPath: /tls
            - name: data
              mountPath: /data
      volumes:
        - name: tls
          secret:
            secretName: etcd-tls
        # On the cluster's only node, so the data outlives the pod.
        - name: data
          hostPath:
            path: /var/lib/etcd-regions
            type: DirectoryOrCreate

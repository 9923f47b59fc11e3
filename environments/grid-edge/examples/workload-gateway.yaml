# A gateway for the pods of edge-control. The operator renders its configuration, clusters and overlay.
#
#   praxis-forge cluster kubectl edge-control -- apply -f examples/workload-gateway.yaml
apiVersion: v1
kind: Service
metadata: {name: workload-gateway, namespace: grid-system}
spec:
  selector: {app: workload-gateway}
  ports: [{name: http, port: 8080}]
---
# It asks for no API key, so this policy decides who may use it: the pods of its namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: workload-gateway, namespace: grid-system}
spec:
  podSelector: {matchLabels: {app: workload-gateway}}
  policyTypes: [Ingress]
  ingress: [{from: [{podSelector: {}}], ports: [{port: 8080, protocol: TCP}]}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: workload-gateway, namespace: grid-system}
spec:
  selector: {matchLabels: {app: workload-gateway}}
  template:
    # With the second label, the operator has the kubelet deliver each overlay at once.
    metadata: {labels: {app: workload-gateway, grid.praxis-proxy.io/gateway: workload}}
    spec:
      automountServiceAccountToken: false
      containers:
      - name: gateway
        image: praxis-grid/praxis:dev
        imagePullPolicy: IfNotPresent
        command: [praxis-edge, -c, /etc/grid/praxis.yaml]
        env:  # only for the embedded runtime, where pods share the host's network and files
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: ADMIN_IP, value: $(POD_IP)}
        - {name: CERTS_DIR, value: /etc/praxis/tls}
        ports: [{name: http, containerPort: 8080}, {name: ready, containerPort: 9903}]
        readinessProbe: {httpGet: {path: /readyz, port: ready}, periodSeconds: 1, timeoutSeconds: 3}
        resources: {requests: {cpu: 100m, memory: 64Mi}}
        volumeMounts:
        - {name: grid, mountPath: /etc/grid, readOnly: true}
        - {name: tls, mountPath: /etc/praxis/tls, readOnly: true}
      volumes:
      - name: grid
        projected:
          sources:
          - configMap: {name: praxis-consumer-config}
          - configMap: {name: grid-overlay-production-workload}
      - name: tls
        secret: {secretName: workload-tls}

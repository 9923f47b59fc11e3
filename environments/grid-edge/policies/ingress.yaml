# Allowed ingress in every cluster. kind's CNI enforces these policies; embedded clusters only store them.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: default-deny, namespace: grid-system}
spec:
  podSelector: {}
  policyTypes: [Ingress]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: gateway-from-anywhere, namespace: grid-system}
spec:
  podSelector: {matchLabels: {app: provider-gateway}}
  policyTypes: [Ingress]
  ingress: [{ports: [{port: 8443, protocol: TCP}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: models-from-the-gateway-and-the-operator, namespace: grid-system}
spec:
  podSelector: {matchLabels: {role: model}}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector: {matchLabels: {app: provider-gateway}}
    - podSelector: {matchLabels: {app.kubernetes.io/name: grid-operator}}
    ports: [{port: 8000, protocol: TCP}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: membership-from-anywhere, namespace: grid-system}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: grid-operator}}
  policyTypes: [Ingress]
  ingress: [{ports: [{port: 7946, protocol: UDP}, {port: 7946, protocol: TCP}]}]
---
# `grid-operator explain`, run in any replica, asks the leader.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: operator-admin-from-its-replicas, namespace: grid-system}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: grid-operator}}
  policyTypes: [Ingress]
  ingress:
  - from: [{podSelector: {matchLabels: {app.kubernetes.io/name: grid-operator}}}]
    ports: [{port: 9090, protocol: TCP}]

# overlay-sync may only read ConfigMaps in one namespace.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: overlay-sync
  namespace: grid-system
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: overlay-sync
  namespace: grid-system
rules:
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: overlay-sync
  namespace: grid-system
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: overlay-sync
subjects:
- kind: ServiceAccount
  name: overlay-sync
  namespace: grid-system

# One GridSite for each item of a cluster's `sites`, pinned to the leaf of the same name.
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: GridSite
metadata: {name: "{{ item.name }}"}
spec:
  gridNetworkRef: production
  role: "{{ item.role }}"
  region: "{{ item.region }}"
  zone: "{{ item.zone }}"
  trust: {canonicalFingerprints: ["{{ certificates[item.name].sha256 }}"]}

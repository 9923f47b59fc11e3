# From `front`, where no provider runs, the other three are equally far.
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: GridSite
metadata:
  name: home
spec:
  gridNetworkRef: production
  region: home
  trust:
    canonicalFingerprints: ["{{ certificates.home.sha256 }}"]
---
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: GridSite
metadata:
  name: east
spec:
  gridNetworkRef: production
  region: east
  trust:
    canonicalFingerprints: ["{{ certificates.east.sha256 }}"]
---
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: GridSite
metadata:
  name: west
spec:
  gridNetworkRef: production
  region: west
  trust:
    canonicalFingerprints: ["{{ certificates.west.sha256 }}"]
---
apiVersion: grid.praxis-proxy.io/v1alpha1
kind: GridSite
metadata:
  name: front
spec:
  gridNetworkRef: production
  role: edge
  region: front

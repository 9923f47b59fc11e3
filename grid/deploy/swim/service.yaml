# Routes gossip from other sites (UDP and TCP) to the Pod with the leader label.
apiVersion: v1
kind: Service
metadata:
  name: grid-swim
  namespace: grid-system
  labels:
    app.kubernetes.io/name: grid-operator
spec:
  type: LoadBalancer
  # A leader that cannot reach the API server is unready, but must still receive gossip.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: grid-operator
    grid.praxis-proxy.io/mesh: leader
  ports:
  - name: swim
    protocol: UDP
    port: 7946
    targetPort: swim
  - name: swim-tcp
    protocol: TCP
    port: 7946
    targetPort: swim-tcp

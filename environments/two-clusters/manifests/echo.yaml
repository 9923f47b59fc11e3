apiVersion: v1
kind: Service
metadata: {name: echo, namespace: echo}
spec:
  type: LoadBalancer
  selector: {app: echo}
  ports: [{port: 8080, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: echo, namespace: echo, labels: {app: echo}}
spec:
  replicas: 1
  selector: {matchLabels: {app: echo}}
  template:
    metadata: {labels: {app: echo}}
    spec:
      terminationGracePeriodSeconds: 2
      containers:
      - name: echo
        image: two-clusters/echo:dev
        imagePullPolicy: IfNotPresent
        args: [/tls]
        env:
        - {name: NAME, value: "{{ cluster.name }}"}
        - name: PEER
          valueFrom: {configMapKeyRef: {name: peers, key: PEER, optional: true}}
        ports: [{containerPort: 8080}]
        readinessProbe: {httpGet: {path: /alive, port: 8080}, periodSeconds: 1, timeoutSeconds: 3}
        resources: {requests: {cpu: 100m}}
        volumeMounts:
        - {name: program, mountPath: /program, readOnly: true}
        - {name: tls, mountPath: /tls, readOnly: true}
      volumes:
      - {name: program, configMap: {name: program}}
      - {name: tls, secret: {secretName: echo-tls}}

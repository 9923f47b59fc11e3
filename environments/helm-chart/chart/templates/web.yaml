apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {app: {{ .Release.Name | quote }}}
  template:
    metadata:
      labels: {app: {{ .Release.Name | quote }}}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: {{ .Values.image | quote }}
          command: [python3, -m, http.server, "8080", --directory, /site]
          readinessProbe: {httpGet: {port: 8080}, periodSeconds: 2}
          volumeMounts:
            - {name: site, mountPath: /site, readOnly: true}
      volumes:
        - {name: site, hostPath: {path: /site, type: Directory}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
spec:
  type: NodePort
  selector: {app: {{ .Release.Name | quote }}}
  ports:
    - {port: 8080, nodePort: 30080}

# Lists a spoke's nodes with that spoke's kubeconfig.
apiVersion: batch/v1
kind: Job
metadata:
  name: "read-{{ item }}"
  namespace: fleet
  labels:
    app: reader
spec:
  template:
    spec:
      restartPolicy: Never
      hostNetwork: true # the node's resolver knows the names of the other clusters' nodes
      containers:
        - name: kubectl
          image: "{{ cluster.properties.image }}"
          imagePullPolicy: IfNotPresent
          args: [--kubeconfig=/spoke/kubeconfig, get, nodes]
          volumeMounts:
            - name: spoke
              mountPath: /spoke
      volumes:
        - name: spoke
          secret:
            secretName: "{{ item }}"

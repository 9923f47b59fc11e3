# A Helm chart on a two-node KIND cluster, serving ./site at http://127.0.0.1:18091/.
# See docs/guides/forge/clusters.md.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: helm-chart
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: docker
    clusterPrefix: helm
  inputs:
    - {name: WEB_IMAGE, default: "python:3.15-slim", secret: false}
  network:
    loadBalancer: {type: none}
  images:
    - {name: "${env:WEB_IMAGE}", load: [all]}
  clusters:
    - name: dev
      stacks: [web]
      ports:
        - {bindAddress: 127.0.0.1, host: 18091, container: 30080}
      kindConfig:
        nodes:
          - role: control-plane
          - role: worker
            extraMounts:
              - {hostPath: site, containerPath: /site, readOnly: true}
  stacks:
    web:
      steps:
        - type: helm
          release: web
          chart: chart
          namespace: web
          valuesFiles: [values.yaml]
          values: {image: "${env:WEB_IMAGE}"}
          wait: true
          timeout: 3m
        - {type: http-wait, url: "http://127.0.0.1:18091/", timeout: 1m}

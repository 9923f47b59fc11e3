# Two clusters with a shared certificate, and a service that calls west, which calls east.
# Runs on KIND, or without a container engine.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: two-clusters
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: auto
    clusterPrefix: two
  inputs:
    - {name: ECHO_BASE, default: "python:3.15-slim", secret: false}
  network:
    crossCluster: true
    loadBalancer: {type: metallb, poolSize: 8}
  images:
    - name: two-clusters/echo:dev
      build:
        context: app
        args: {BASE: "${env:ECHO_BASE}"}
        # An edit to this file is added to the image as a layer, without a build.
        liveUpdate:
          - {source: echo.py, target: /srv/echo.py}
      load: [all]
      # The embedded runtime has no images. It runs this instead, from a ConfigMap or a volume.
      process: [python3, /program/echo.py]
  certificates:
    authorities:
      - {name: lab-ca}
    leaves:
      - name: echo
        authority: lab-ca
        sans: {dns: [echo.two-clusters.test]}
        secrets:
          - {cluster: east, name: echo-tls, namespace: echo}
          - {cluster: west, name: echo-tls, namespace: echo}
  clusters:
    - {name: east, stacks: [namespace, echo]}
    - {name: west, stacks: [namespace, peers, echo]}
  stacks:
    namespace:
      steps:
        - {type: manifest, path: manifests/namespace.yaml}
    # West's ConfigMap waits for east's captured address.
    peers:
      steps:
        - type: configmap
          name: peers
          namespace: echo
          data: {PEER: "http://{{ captures.east.echo-ip }}:8080"}
    echo:
      steps:
        - type: configmap
          name: program
          namespace: echo
          files: {echo.py: app/echo.py}
        - {type: template-manifest, path: manifests/echo.yaml}
        - {type: wait, resource: deployment/echo, namespace: echo, condition: available, timeout: 120s}
        - type: capture
          resource: service/echo
          namespace: echo
          jsonpath: "{.status.loadBalancer.ingress[0].ip}"
          key: echo-ip
          timeout: 60s
          interval: 200ms
  services:
    - name: door
      image: two-clusters/echo:dev
      network: environment
      args: [/tls]
      env:
        NAME: door
        PEER: "http://{{ captures.west.echo-ip }}:8080"
      volumes:
        - {source: app, target: /program, readOnly: true}
        - {source: .forge/runtime/certs/echo, target: /tls, readOnly: true}
      ports:
        - {bindAddress: 127.0.0.1, host: 18090, container: 8080}
      restart: unless-stopped
      healthCheck: {type: http, port: 8080, path: /, interval: 300ms, timeout: 5s, retries: 60}

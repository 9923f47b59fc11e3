# A network and two services: `web` comes up once `store` answers, and both can be reached from this
# machine on loopback only. Runs on Docker, or without any container engine.
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: minimal
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: auto
  images:
    # The embedded runtime runs each service's args directly.
    - name: python:3.15-slim
      process: []
  services:
    - name: store
      image: python:3.15-slim
      network: environment
      args: [python3, /app/store.py]
      restartOnChange: [app/store.py]
      volumes:
        - {source: app, target: /app, readOnly: true}
      ports:
        - {bindAddress: 127.0.0.1, host: 18081, container: 8081}
      restart: unless-stopped
      healthCheck: {type: http, port: 8081, path: /healthz, interval: 500ms, timeout: 2s, retries: 20}
    - name: web
      image: python:3.15-slim
      network: environment
      dependsOn: [store]
      args: [python3, /app/web.py]
      restartOnChange: [app/web.py]
      env:
        STORE_URL: "http://{{ services.store.address }}:8081"
      volumes:
        - {source: app, target: /app, readOnly: true}
      ports:
        - {bindAddress: 127.0.0.1, host: 18080, container: 8080}
      restart: unless-stopped
      healthCheck: {type: http, port: 8080, path: /healthz, interval: 500ms, timeout: 2s, retries: 20}

apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: counter
spec:
  services:
    - name: db
      command: python3 db.py
      restartOnChange: [db.py]
    - name: web
      command: python3 web.py
      restartOnChange: [web.py]
      ports: ["127.0.0.1:18080:8000"]
      dependsOn: [db]

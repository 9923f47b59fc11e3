site: ""            # required: the name of this cluster's GridSite
advertise: ""       # HOST:PORT at which other sites reach the Service grid-swim
gatewayService: ""  # NAMESPACE/NAME:PORT of this site's provider gateway, if it has one
tlsSecret: site-tls # tls.crt, tls.key and ca.crt of this site

service: {type: LoadBalancer, annotations: {}}
serviceMonitor: {enabled: false, labels: {}}

image: praxis-grid/praxis:dev
imagePullSecrets: []
replicas: 2
nodeSelector: {}
tolerations: []
env: {}
resources: {}       # merged over those in workload/deployment.yaml

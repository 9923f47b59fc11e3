# A Compose project with two single points of failure and one bug. To find them, run:
#
#   praxis-forge fault sweep '*' 'kill:*' --url http://balancer/
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: compose-shop
include:
  - compose.yaml
spec:
  wait: true  # `up` fails unless everything becomes ready

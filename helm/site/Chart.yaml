apiVersion: v2
name: praxis-site
description: One site of a Praxis Grid, with its operator, gateways and resources
version: 0.16.0-dev
# charts/ links to grid/deploy and edge/deploy.
dependencies:
  - {name: grid-operator, alias: operator, version: ">=0.0.0-0"}
  - {name: praxis-gateway, alias: provider, version: ">=0.0.0-0", condition: gateways.provider}
  - {name: praxis-gateway, alias: edge, version: ">=0.0.0-0", condition: gateways.edge}
  - {name: praxis-gateway, alias: consumer, version: ">=0.0.0-0", condition: gateways.consumer}

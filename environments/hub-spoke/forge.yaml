# A hub mints a token, two spokes join with it, and the hub reads each spoke's API. Runs on KIND.
# After `praxis-forge up`, see what the hub read:
#
#   praxis-forge cluster kubectl hub -- logs -n fleet job/read-east
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata:
  name: hub-spoke
spec:
  wait: true  # `up` fails unless everything becomes ready
  runtime:
    provider: docker
    clusterPrefix: fleet
  inputs:
    - name: KUBECTL_IMAGE
      default: registry.k8s.io/kubectl:v1.34.1
      secret: false
  network:
    crossCluster: true
    loadBalancer:
      type: none
  images:
    - name: ${env:KUBECTL_IMAGE}
      load: [hub]

  lists:
    spokes: [east, west]

  clusters:
    - name: hub
      stacks: [invite, read]
      properties:
        image: ${env:KUBECTL_IMAGE}
        spokes: "{{ lists.spokes }}"  # for-each reads a cluster's properties
    - repeat: spoke in lists.spokes
      name: "{{ spoke }}"
      stacks: [join]

  stacks:
    invite:
      description: Mint a token that lets a spoke register itself.
      steps:
        - type: manifest
          path: manifests/hub.yaml
        - type: exec
          command: [kubectl, create, token, joiner, --namespace=fleet, --duration=24h]
          capture: token
          secret: true
          unless: [sh, fleet.sh, token-works]

    join:
      description: Use the token to hand the hub a read-only kubeconfig.
      after: [hub/invite]
      steps:
        - type: manifest
          path: manifests/spoke.yaml
        - type: kubeconfig
          serviceAccount: hub
          namespace: fleet
          target: .forge/runtime/{{ cluster.name }}.kubeconfig
        - type: exec
          command: [sh, fleet.sh, join]
          unless: [sh, fleet.sh, has-joined]
          undo: [sh, fleet.sh, leave]
          reads:
            - .forge/runtime/{{ cluster.name }}.kubeconfig
          env:
            TOKEN: "{{ captures.hub.token }}"
            SPOKE_KUBECONFIG: .forge/runtime/{{ cluster.name }}.kubeconfig

    read:
      description: List each spoke's nodes from inside the hub.
      after: [join]
      steps:
        - type: for-each
          property: spokes
          steps:
            - type: template-manifest
              path: manifests/reader.yaml
        - type: wait
          resource: jobs
          selector: app=reader
          namespace: fleet
          condition: complete
          timeout: 3m

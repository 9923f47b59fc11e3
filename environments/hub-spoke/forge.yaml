# A hub shares its CA with two spokes, gets a kubeconfig from each, and reads their APIs. Runs on KIND.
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
  certificates:
    authorities:
      - name: fleet

  lists:
    spokes: [east, west]

  clusters:
    - name: hub
      stacks: [issue, read]
      properties:
        image: ${env:KUBECTL_IMAGE}
        spokes: "{{ lists.spokes }}"  # for-each reads a cluster's properties
    - repeat: spoke in lists.spokes
      name: "{{ spoke }}"
      stacks: [join]

  stacks:
    issue:
      description: Publish the fleet's CA on the hub.
      steps:
        - type: namespace
          name: fleet
        - type: secret
          name: fleet-ca
          namespace: fleet
          data:
            ca.crt: "{{ authorities.fleet.pem }}"

    join:
      description: Copy the CA, and write a read-only kubeconfig for the hub.
      steps:
        - type: manifest
          path: manifests/spoke.yaml
        - type: secret
          name: fleet-ca
          namespace: fleet
          from:
            cluster: hub
        - type: kubeconfig
          serviceAccount: hub
          namespace: fleet
          target: .forge/runtime/{{ cluster.name }}.kubeconfig

    read:
      description: List each spoke's nodes from inside the hub.
      steps:
        - type: for-each
          property: spokes
          steps:
            - type: secret  # waits for the step that writes its file
              name: "{{ item }}"
              namespace: fleet
              files:
                kubeconfig: .forge/runtime/{{ item }}.kubeconfig
            - type: template-manifest
              path: manifests/reader.yaml
        - type: wait
          resource: jobs
          selector: app=reader
          namespace: fleet
          condition: complete
          timeout: 3m

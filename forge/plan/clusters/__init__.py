"""The configuration that a cluster needs: KIND's, kubeconfigs and MetalLB's."""

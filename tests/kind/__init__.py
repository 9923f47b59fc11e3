"""A KIND node image with real Kubernetes, built from Debian and conda-forge packages.

fetch.py       downloads kind, kubectl, Kubernetes and helm into the user's cache
image.py       builds the node image
node/          files copied into the image: its init process, containerd settings and pod network
metallb.py     the manifest of the MetalLB stand-in, whose controller is in node/usr/local/share/node
fixtures.py    the `kind` fixture
"""

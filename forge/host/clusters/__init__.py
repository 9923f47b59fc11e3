"""Create, observe, start, stop and remove KIND, embedded and existing clusters.

Forge owns a cluster only if the state records it and the cluster confirms it: by the ConfigMap
kube-system/forge-owner or, while its API is down, by the labels of its nodes' network. A name proves nothing.

A fully created cluster that is unreachable counts as STOPPED and is restarted without data loss. A partly
created one is BROKEN and gets replaced.
"""

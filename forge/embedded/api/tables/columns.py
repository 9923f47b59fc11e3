"""The table columns of each built-in kind, matching kube-apiserver's."""

from forge.embedded.api.tables import cells
from forge.embedded.api.tables.printers import (
    GENERIC,
    NONE,
    Column,
    age,
    age_column,
    at,
    count,
    created_column,
    name_column,
    selector,
)

NAME, AGE = name_column(), age_column()


_CONTAINERS = (
    Column(
        "Containers",
        cells.containers("name"),
        description="Names of each container in the template.",
        priority=1,
    ),
    Column(
        "Images",
        cells.containers("image"),
        description="Images referenced by each container in the template.",
        priority=1,
    ),
)
_NODE_INFO = "core.v1.NodeSystemInfo"

BUILTIN: dict[str, tuple[Column, ...]] = {
    "namespaces": (
        NAME,
        Column("Status", at("status", "phase"), description="The status of the namespace"),
        AGE,
    ),
    "configmaps": (
        NAME,
        Column(
            "Data",
            lambda o, _: len(o.get("data") or ()) + len(o.get("binaryData") or ()),
            description="core.v1.ConfigMap#data",
        ),
        AGE,
    ),
    "secrets": (
        NAME,
        Column("Type", at("type"), description="core.v1.Secret#type"),
        Column("Data", count("data"), description="core.v1.Secret#data"),
        AGE,
    ),
    "serviceaccounts": (
        NAME,
        Column("Secrets", count("secrets"), description="core.v1.ServiceAccount#secrets"),
        AGE,
    ),
    "services": (
        NAME,
        Column("Type", at("spec", "type"), description="core.v1.ServiceSpec#type"),
        Column(
            "Cluster-IP", at("spec", "clusterIP", otherwise=NONE), description="core.v1.ServiceSpec#clusterIP"
        ),
        Column("External-IP", cells.external, description="core.v1.ServiceSpec#externalIPs"),
        Column("Port(s)", cells.ports, description="core.v1.ServiceSpec#ports"),
        AGE,
        Column(
            "Selector", selector("spec", "selector"), description="core.v1.ServiceSpec#selector", priority=1
        ),
    ),
    "endpoints": (NAME, Column("Endpoints", cells.endpoints, description="core.v1.Endpoints#subsets"), AGE),
    "endpointslices.discovery.k8s.io": (
        NAME,
        Column("AddressType", at("addressType"), description="discovery.v1.EndpointSlice#addressType"),
        Column("Ports", cells.slice_ports, description="discovery.v1.EndpointSlice#ports"),
        Column("Endpoints", cells.slice_endpoints, description="discovery.v1.EndpointSlice#endpoints"),
        AGE,
    ),
    "leases.coordination.k8s.io": (
        NAME,
        Column(
            "Holder", at("spec", "holderIdentity"), description="coordination.v1.LeaseSpec#holderIdentity"
        ),
        AGE,
    ),
    "nodes": (
        NAME,
        Column("Status", cells.node_status, description="The status of the node"),
        Column("Roles", cells.roles, description="The roles of the node"),
        AGE,
        Column(
            "Version", at("status", "nodeInfo", "kubeletVersion"), description=f"{_NODE_INFO}#kubeletVersion"
        ),
        Column(
            "Internal-IP", cells.address("InternalIP"), description="core.v1.NodeStatus#addresses", priority=1
        ),
        Column(
            "External-IP", cells.address("ExternalIP"), description="core.v1.NodeStatus#addresses", priority=1
        ),
        Column(
            "OS-Image",
            cells.or_else("<unknown>", "status", "nodeInfo", "osImage"),
            description=f"{_NODE_INFO}#osImage",
            priority=1,
        ),
        Column(
            "Kernel-Version",
            cells.or_else("<unknown>", "status", "nodeInfo", "kernelVersion"),
            description=f"{_NODE_INFO}#kernelVersion",
            priority=1,
        ),
        Column(
            "Container-Runtime",
            cells.or_else("<unknown>", "status", "nodeInfo", "containerRuntimeVersion"),
            description=f"{_NODE_INFO}#containerRuntimeVersion",
            priority=1,
        ),
    ),
    "deployments.apps": (
        NAME,
        Column("Ready", cells.ready, description="Number of the pod with ready state"),
        Column(
            "Up-to-date",
            at("status", "updatedReplicas", otherwise=0),
            description="apps.v1.DeploymentStatus#updatedReplicas",
        ),
        Column(
            "Available",
            at("status", "availableReplicas", otherwise=0),
            description="apps.v1.DeploymentStatus#availableReplicas",
        ),
        AGE,
        *_CONTAINERS,
        Column(
            "Selector",
            selector("spec", "selector"),
            description="apps.v1.DeploymentSpec#selector",
            priority=1,
        ),
    ),
    "replicasets.apps": (
        NAME,
        Column(
            "Desired",
            at("spec", "replicas", otherwise=0),
            "integer",
            description="apps.v1.ReplicaSetSpec#replicas",
        ),
        Column(
            "Current",
            at("status", "replicas", otherwise=0),
            "integer",
            description="apps.v1.ReplicaSetStatus#replicas",
        ),
        Column(
            "Ready",
            at("status", "readyReplicas", otherwise=0),
            "integer",
            description="apps.v1.ReplicaSetStatus#readyReplicas",
        ),
        AGE,
        *_CONTAINERS,
        Column(
            "Selector",
            selector("spec", "selector"),
            description="apps.v1.ReplicaSetSpec#selector",
            priority=1,
        ),
    ),
    "events": (
        Column("Last Seen", cells.last_seen, description="core.v1.Event#lastTimestamp"),
        Column("Type", at("type"), description="core.v1.Event#type"),
        Column("Reason", at("reason"), description="core.v1.Event#reason"),
        Column("Object", cells.event_object, description="core.v1.Event#involvedObject"),
        Column(
            "Subobject",
            at("involvedObject", "fieldPath"),
            description="core.v1.ObjectReference#fieldPath",
            priority=1,
        ),
        Column("Source", cells.event_source, description="core.v1.Event#source", priority=1),
        Column(
            "Message",
            lambda o, _: str(o.get("message") or o.get("note") or "").strip(),
            description="core.v1.Event#message",
        ),
        Column(
            "First Seen",
            lambda o, now: age(cells.first_seen(o), now),
            description="core.v1.Event#firstTimestamp",
            priority=1,
        ),
        Column("Count", cells.event_count, description="core.v1.Event#count", priority=1),
        Column("Name", at("metadata", "name"), "string", "name", "ObjectMeta#name", 1),
    ),
    "roles.rbac.authorization.k8s.io": (NAME, created_column()),
    "clusterroles.rbac.authorization.k8s.io": (NAME, created_column()),
    "rolebindings.rbac.authorization.k8s.io": (
        NAME,
        Column("Role", cells.role, description="rbac.v1.RoleBinding#roleRef"),
        AGE,
        Column("Users", cells.subjects("User"), description="Users in the roleBinding", priority=1),
        Column("Groups", cells.subjects("Group"), description="Groups in the roleBinding", priority=1),
        Column(
            "ServiceAccounts",
            cells.subjects("ServiceAccount"),
            description="ServiceAccounts in the roleBinding",
            priority=1,
        ),
    ),
    "clusterrolebindings.rbac.authorization.k8s.io": (
        NAME,
        Column("Role", cells.role, description="rbac.v1.ClusterRoleBinding#roleRef"),
        AGE,
        Column("Users", cells.subjects("User"), description="Users in the clusterRoleBinding", priority=1),
        Column("Groups", cells.subjects("Group"), description="Groups in the clusterRoleBinding", priority=1),
        Column(
            "ServiceAccounts",
            cells.subjects("ServiceAccount"),
            description="ServiceAccounts in the clusterRoleBinding",
            priority=1,
        ),
    ),
    "networkpolicies.networking.k8s.io": (
        NAME,
        Column(
            "Pod-Selector",
            selector("spec", "podSelector"),
            description="networking.v1.NetworkPolicySpec#podSelector",
        ),
        AGE,
    ),
    "storageclasses.storage.k8s.io": (
        Column("Name", cells.default_class, "string", "name", "ObjectMeta#name"),
        Column("Provisioner", at("provisioner"), description="storage.v1.StorageClass#provisioner"),
        Column(
            "ReclaimPolicy",
            at("reclaimPolicy", otherwise="Delete"),
            description="storage.v1.StorageClass#reclaimPolicy",
        ),
        Column(
            "VolumeBindingMode",
            at("volumeBindingMode", otherwise="Immediate"),
            description="storage.v1.StorageClass#volumeBindingMode",
        ),
        Column(
            "AllowVolumeExpansion",
            lambda o, _: bool(o.get("allowVolumeExpansion")),
            description="storage.v1.StorageClass#allowVolumeExpansion",
        ),
        AGE,
    ),
    "customresourcedefinitions.apiextensions.k8s.io": GENERIC,
}

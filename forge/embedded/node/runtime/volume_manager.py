"""Keep a pod's volumes on disk in sync with their sources.

Like the kubelet, it renews tokens at 80% of their lifetime. Other updates are event-driven.
"""

from dataclasses import dataclass, field
from pathlib import Path

from forge.embedded.api.machinery.values import Json
from forge.embedded.node.kubelet.dependencies import (
    ACCESS_PATH,
    KubeletDependencies,
    kubeconfig,
    write_private,
)
from forge.embedded.node.objects import namespace_of, uid_of
from forge.embedded.node.runtime import atomic_writer, volumes
from forge.embedded.process.spec import BindMount

_RENEWED_AT = 0.8
_RETRY_S = 3.0


@dataclass(slots=True)
class VolumeManager:
    """Writes one pod's volumes to disk, and renews the service account tokens in them.

    `tokens` maps (audience, lifetime) to a token and its renewal time.
    """

    deps: KubeletDependencies
    tokens: dict[tuple[str, int], tuple[str, float]] = field(default_factory=dict)

    def refresh(self, pod: Json) -> str:
        """Write the pod's volumes to disk. Stops at the first error and returns it, or "" on success."""
        for volume in pod["spec"].get("volumes") or []:
            location = self._volume_path(pod, volume)
            if volumes.is_directory(volume):
                if "emptyDir" in volume:
                    location.mkdir(parents=True, exist_ok=True)
                continue
            found = volumes.content(
                volume,
                pod,
                self.deps.lookup(namespace_of(pod)),
                lambda audience, lifetime_s: self._token(pod, audience, lifetime_s),
                self.deps.capacity,
            )
            if found.problem:
                return f'MountVolume.SetUp failed for volume "{volume["name"]}" : {found.problem}'
            try:
                atomic_writer.project(location, found.files)
            except OSError as error:
                return f'MountVolume.SetUp failed for volume "{volume["name"]}" : {error}'
        self._write_access(pod)
        return ""

    def renew_in_s(self) -> float | None:
        """Return the seconds until the pod's next service account token renewal, or None without tokens.

        Call this after `refresh`. A token that is still due then could not be renewed, for example because
        its ServiceAccount was deleted, and is retried in 3 seconds.
        """
        now = self.deps.now()
        return min((at - now if at > now else _RETRY_S for _, at in self.tokens.values()), default=None)

    def binds(self, pod: Json, container: Json) -> tuple[BindMount, ...]:
        known = {volume["name"]: volume for volume in pod["spec"].get("volumes") or []}
        return tuple(
            self._bind(pod, known[mount["name"]], mount) for mount in container.get("volumeMounts") or []
        )

    def access(self, pod: Json) -> Path | None:
        """Return the pod's kubeconfig path, or None if it mounts no API token."""
        location = self.deps.pod_folder(uid_of(pod)) / "kubeconfig"
        return location if self._access_volume(pod) is not None else None

    def _write_access(self, pod: Json) -> None:
        location, volume = self.access(pod), self._access_volume(pod)
        if location is not None and volume is not None and not location.exists():
            folder = str(self._volume_path(pod, volume))
            write_private(location, kubeconfig(self.deps.url, namespace_of(pod), folder))

    def _access_volume(self, pod: Json) -> Json | None:
        mounts = [m for c in pod["spec"]["containers"] for m in c.get("volumeMounts") or []]
        names = {m["name"] for m in mounts if m["mountPath"] == ACCESS_PATH}
        return next((v for v in pod["spec"].get("volumes") or [] if v["name"] in names), None)

    def _bind(self, pod: Json, volume: Json, mount: Json) -> BindMount:
        location = self._volume_path(pod, volume)
        inner = str(mount.get("subPath") or "").strip("/")
        result = "emptyDir" in volume or (volume.get("hostPath") or {}).get("type") == "DirectoryOrCreate"
        return BindMount(str(location / inner) if inner else str(location), mount["mountPath"], create=result)

    def _volume_path(self, pod: Json, volume: Json) -> Path:
        if "hostPath" in volume:
            return Path(volume["hostPath"]["path"])
        return self.deps.pod_folder(uid_of(pod)) / "volumes" / str(volume["name"])

    def _token(self, pod: Json, audience: str, lifetime_s: int) -> str:
        now, key = self.deps.now(), (audience, lifetime_s)
        current, until = self.tokens.get(key, ("", 0.0))
        if not current or now >= until:
            current = self.deps.token(pod, audience, lifetime_s)
            if current:
                self.tokens[key] = (current, now + lifetime_s * _RENEWED_AT)
        return current

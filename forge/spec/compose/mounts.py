"""The volumes, tmpfs mounts, secrets and configs of a Compose project."""

import posixpath

from forge.spec.compose.project import USE_ATTACH, Fields, Finding, Project, lab_name, nested
from forge.spec.files import Files, Found
from forge.spec.problems import Severity

_FOLDERS = {"secrets": "/run/secrets", "configs": "/"}


def named_volume(name: str, project: Project) -> Fields:
    """Return the entry of spec.volumes for a Compose volume.

    Its `suffix` field is `forge`, because its name on the engine could otherwise equal that of Compose's own
    volume.
    """
    if project.section("volumes")[name].get("driver", "local") != "local":
        project.refuse(("volumes", name, "driver"), "a lab's volumes are local")
    declared = project.section("volumes")[name]
    if declared.get("external"):
        message = f"the volume {name} is external, but the lab uses its own copy, which starts empty"
        project.warn(("volumes", name, "external"), message, USE_ATTACH)
    if _is_tmpfs(declared):
        options = nested(declared, "driver_opts.o") or "rw"
        return {"name": volume_name(name, project), "tmpfs": options, "keep": False, "suffix": "forge"}
    if declared.get("driver_opts"):
        project.refuse(("volumes", name, "driver_opts"), "their type is not tmpfs")
    return {"name": volume_name(name, project), "keep": True, "suffix": "forge"}


def volume_name(name: str, project: Project) -> str:
    """Return the lab's name for a Compose volume.

    A tmpfs gets the suffix `-tmpfs`, so that it never takes the place of a volume that has data.
    """
    declared = project.section("volumes")[name]
    own = lab_name(declared["name"] if name in project.separate_volumes else name)
    return f"{own}-tmpfs" if _is_tmpfs(declared) else own


def _is_tmpfs(volume: Fields) -> bool:
    return bool(nested(volume, "driver_opts.type") == "tmpfs")


def mount_fields(name: str, project: Project, files: Files) -> Fields:
    """Translate a Compose service's volumes, tmpfs mounts, secrets and configs into forge.yaml fields."""
    service = project.section("services")[name]
    volumes = []
    anonymous = []
    tmpfs = list(service.get("tmpfs", ()))
    for mount in service.get("volumes", ()):
        if mount["type"] == "tmpfs":
            tmpfs.append(_tmpfs(mount))
        elif mount["type"] not in ("bind", "volume"):
            project.refuse(("services", name, "volumes"), f"a mount has the type {mount['type']}")
        elif mount.get("source"):
            volumes.append(_volume(mount, project, files))
        elif mount.get("read_only") or _options(mount):
            project.refuse(("services", name, "volumes"), "an anonymous volume has read_only or nocopy")
        else:
            anonymous.append(_target(mount))

    copied = []
    for section, folder in _FOLDERS.items():
        for use in service.get(section, ()):
            target = posixpath.join(folder, use.get("target") or use["source"])
            file = project.section(section)[use["source"]].get("file")
            if file:
                volumes.append({"source": _source(file, project, files), "target": target, "readOnly": True})
            else:
                content = _content(section, use["source"], project)
                copied.append({"target": target, "content": content, **_permissions(use)})
    return {"volumes": volumes, "anonymousVolumes": anonymous, "tmpfs": tmpfs, "files": copied}


def _volume(mount: Fields, project: Project, files: Files) -> Fields:
    fields: Fields = {}
    if mount["type"] == "volume":
        fields["name"] = volume_name(mount["source"], project)
    else:
        fields["source"] = _source(mount["source"], project, files)
    fields["target"] = _target(mount)
    if "bind" in mount and mount["bind"].get("create_host_path", True):
        fields["createSource"] = True
    if mount.get("read_only"):
        fields["readOnly"] = True
    if options := _options(mount):
        fields["options"] = options
    return fields


def _target(mount: Fields) -> str:
    return posixpath.join("/", str(mount["target"]))


def _source(path: str, project: Project, files: Files) -> str:
    """Return a bind mount's source: relative if it lies in the folder of forge.yaml, otherwise absolute."""
    relative = project.relative(path)
    is_outside = relative.split("/")[0] == ".." or files.find(relative, ".") is Found.OUTSIDE
    return path if is_outside else relative


def _options(mount: Fields) -> list[str]:
    options = [nested(mount, "bind.selinux"), nested(mount, "bind.propagation")]
    if nested(mount, "volume.nocopy"):
        options.append("nocopy")
    return [option for option in options if option]


def _tmpfs(mount: Fields) -> str:
    options = ["ro"] if mount.get("read_only") else []
    if size := nested(mount, "tmpfs.size"):
        options.append(f"size={size}")
    if mode := nested(mount, "tmpfs.mode"):
        options.append(f"mode={_octal(mode)}")
    return f"{_target(mount)}:{','.join(options)}".removesuffix(":")


def _content(section: str, name: str, project: Project) -> str:
    declared = project.section(section)[name]
    variable = declared.get("environment")
    if variable is None:
        return str(declared.get("content", ""))
    value = project.variables.get(variable, "")
    if not value:
        message = f"{section}.{name} needs the variable {variable}, which is unset or empty"
        path = (section, name, "environment")
        project.findings.append(
            Finding("FG0134", Severity.ERROR, message, path, "export it, or set it in .env")
        )
    return value


def _permissions(use: Fields) -> Fields:
    fields: Fields = {}
    if "mode" in use:
        fields["mode"] = _octal(use["mode"])
    for key in ("uid", "gid"):
        if key in use:
            fields[key] = int(use[key]) if use[key].isdecimal() else use[key]
    return fields


def _octal(mode: int | str) -> str:
    """Return a file mode as octal text.

    Compose prints a mode as a number or as octal text, depending on the key and its version.
    """
    return mode if isinstance(mode, str) else f"{mode:04o}"

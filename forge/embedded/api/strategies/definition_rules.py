"""Validation of a CRD's names, conversion, subresources, printer columns and selectable fields."""

from typing import Any

from forge.embedded.api import status
from forge.embedded.api.machinery import jsonpath, names
from forge.embedded.api.machinery.values import Json
from forge.embedded.api.schema.model import Cause

_COLUMN_TYPES = ("boolean", "date", "integer", "number", "string")
_COLUMN_FORMATS = ("byte", "date", "date-time", "double", "float", "int32", "int64", "password")


def name_causes(chosen: Json, path: str) -> list[Cause]:
    """Validate a CRD's names."""
    found: list[Cause] = []
    plural, kind = chosen.get("plural") or "", chosen.get("kind") or ""
    found += [status.field_invalid(f"{path}.plural", plural, w) for w in names.service(plural)]
    singular = chosen.get("singular") or ""
    if singular:
        found += [status.field_invalid(f"{path}.singular", singular, w) for w in names.service(singular)]
    if not kind:
        found.append(status.field_required(f"{path}.kind"))
    else:
        found += [
            status.field_invalid(
                f"{path}.kind", kind, f"may have mixed case, but should otherwise match: {w}"
            )
            for w in names.service(kind.lower())
        ]
    list_kind = chosen.get("listKind") or ""
    if list_kind:
        found += [
            status.field_invalid(
                f"{path}.listKind", list_kind, f"may have mixed case, but should otherwise match: {w}"
            )
            for w in names.service(list_kind.lower())
        ]
        if list_kind == kind:
            found.append(
                status.field_invalid(f"{path}.listKind", list_kind, "kind and listKind may not be the same")
            )
    for index, short in enumerate(chosen.get("shortNames") or []):
        found += [status.field_invalid(f"{path}.shortNames[{index}]", short, w) for w in names.service(short)]
    for index, category in enumerate(chosen.get("categories") or []):
        found += [
            status.field_invalid(f"{path}.categories[{index}]", category, w) for w in names.service(category)
        ]
    return found


def conversion_causes(conversion: Json) -> list[Cause]:
    """Validate a CRD's `conversion`, of which only the strategy None is accepted.

    Webhook is validated as in kube-apiserver, and then rejected.
    """
    strategy = conversion.get("strategy")
    if strategy == "None":
        return []
    if strategy != "Webhook":
        return [status.field_not_supported("spec.conversion.strategy", strategy, ("None", "Webhook"))]
    webhook = conversion.get("webhook") or {}
    found = []
    if not webhook.get("clientConfig"):
        found.append(
            status.field_required(
                "spec.conversion.webhookClientConfig", "required when strategy is set to Webhook"
            )
        )
    if not webhook.get("conversionReviewVersions"):
        found.append(status.field_required("spec.conversion.conversionReviewVersions"))
    return found or [
        status.field_forbidden(
            "spec.conversion.strategy", "conversion webhooks are not supported by this server"
        )
    ]


def subresource_causes(subresources: Json, path: str) -> list[Cause]:
    scale = subresources.get("scale")
    if not scale:
        return []
    found: list[Cause] = []
    for field, part in (("specReplicasPath", ".spec"), ("statusReplicasPath", ".status")):
        value = scale.get(field) or ""
        if not value:
            found.append(status.field_required(f"{path}.scale.{field}"))
        elif not jsonpath.field_names(value) or "[" in value:
            found.append(
                status.field_invalid(
                    f"{path}.scale.{field}", value, "must be a simple json path starting with ."
                )
            )
        elif not value.startswith(f"{part}."):
            found.append(
                status.field_invalid(f"{path}.scale.{field}", value, f"should be a json path under {part}")
            )
    selector = scale.get("labelSelectorPath") or ""
    if selector and not selector.startswith((".spec.", ".status.")):
        why = "should be a json path under either .spec or .status"
        found.append(status.field_invalid(f"{path}.scale.labelSelectorPath", selector, why))
    return found


def column_causes(columns: list[Json], path: str) -> list[Cause]:
    found: list[Cause] = []
    for index, column in enumerate(columns):
        location = f"{path}.additionalPrinterColumns[{index}]"
        if not column.get("name"):
            found.append(status.field_required(f"{location}.name"))
        kind, form, where = column.get("type") or "", column.get("format") or "", column.get("jsonPath") or ""
        if not kind:
            found.append(
                status.field_required(f"{location}.type", f"must be one of {','.join(_COLUMN_TYPES)}")
            )
        elif kind not in _COLUMN_TYPES:
            found.append(
                status.field_invalid(f"{location}.type", kind, f"must be one of {','.join(_COLUMN_TYPES)}")
            )
        if form and form not in _COLUMN_FORMATS:
            found.append(
                status.field_invalid(
                    f"{location}.format", form, f"must be one of {','.join(_COLUMN_FORMATS)}"
                )
            )
        if not where:
            found.append(status.field_required(f"{location}.JSONPath"))
        elif not where.startswith("."):
            found.append(
                status.field_invalid(
                    f"{location}.JSONPath", where, "must be a simple json path starting with ."
                )
            )
    return found


def selectable_causes(fields: list[Json], schema: Json, path: str) -> list[Cause]:
    """Return errors for selectable fields that are repeated, undeclared or of an unsupported type.

    Only strings, booleans and integers can be selected.
    """
    found: list[Cause] = []
    seen: set[str] = set()
    for index, field in enumerate(fields):
        where, location = field.get("jsonPath") or "", f"{path}[{index}].jsonPath"
        if not where:
            found.append(status.field_required(location))
            continue
        kind = _type_at(schema, where)
        if kind is None:
            found.append(
                status.field_invalid(location, where, "is an invalid path: does not refer to a valid field")
            )
        elif kind not in ("string", "boolean", "integer"):
            why = (
                "must point to a field of type string, boolean or integer. "
                "Enum string fields and strings with formats are allowed."
            )
            found.append(status.field_invalid(location, where, why))
        elif where in seen:
            found.append(status.field_duplicate(location, where))
        seen.add(where)
    return found


def _type_at(schema: Json, path: str) -> str | None:
    level: Any = schema
    if not (steps := jsonpath.field_names(path)):
        return None
    for step in steps:
        level = (level.get("properties") or {}).get(step) if isinstance(level, dict) else None
        if level is None:
            return None
    return str(level.get("type") or "")


def without_shared_fields(versions: list[Json]) -> list[Json]:
    """Return a CRD's versions without the per-version settings that are equal in all of them.

    These are `schema`, `subresources`, `additionalPrinterColumns` and `selectableFields`. kube-apiserver
    moves such fields to the top level, so its error messages show the versions without them.
    """
    shared = ("schema", "subresources", "additionalPrinterColumns", "selectableFields")
    same = [part for part in shared if all(v.get(part) == versions[0].get(part) for v in versions)]
    return [{k: value for k, value in v.items() if k not in same} for v in versions]


def go_version(version: Json) -> str:
    """Format a CRD version like Go's `%#v`."""

    def flag(name: str) -> str:
        return "true" if version.get(name) else "false"

    def pointer(name: str, kind: str) -> str:
        return f"(*{kind})(nil)" if version.get(name) is None else f"(*{kind})(0xc000000000)"

    package = "apiextensions"
    parts = [
        f"Name:{status.quote(version.get('name', ''))}",
        f"Served:{flag('served')}",
        f"Storage:{flag('storage')}",
        f"Deprecated:{flag('deprecated')}",
        f"DeprecationWarning:{pointer('deprecationWarning', 'string')}",
        f"Schema:{pointer('schema', f'{package}.CustomResourceValidation')}",
        f"Subresources:{pointer('subresources', f'{package}.CustomResourceSubresources')}",
        f"AdditionalPrinterColumns:[]{package}.CustomResourceColumnDefinition(nil)",
        f"SelectableFields:[]{package}.SelectableField(nil)",
    ]
    return f"{package}.CustomResourceDefinitionVersion{{{', '.join(parts)}}}"

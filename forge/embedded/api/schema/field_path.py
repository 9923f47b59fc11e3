"""Field paths for validation messages, such as `spec.ports[0].name`."""

from typing import Final

from praxis_frozen import Frozen

NIL: Final = "<nil>"


class FieldPath(Frozen):
    """The location of a value for validation errors, such as `spec.ports[0].name`.

    When a CRD's default value is validated, `base` is the path of that default in the CRD.
    """

    name: str = ""
    base: str = ""

    def key(self, name: str) -> FieldPath:
        return FieldPath(f"{self.name}.{name}" if self.name else name, self.base)

    def index(self, at: int) -> FieldPath:
        return FieldPath(f"{self.name}[{at}]", self.base)

    @property
    def field(self) -> str:
        return ".".join(p for p in (self.base, self.name) if p) or NIL

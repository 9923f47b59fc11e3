"""Compile and evaluate CEL expressions, translating errors to Kubernetes' messages.

The engine is cel-expr-python, Google's C++ implementation. It shares its grammar, type checker and most error
messages with cel-go, and is imported when the first rule is compiled.
"""

import re
from collections.abc import Mapping
from functools import cache, lru_cache
from importlib import import_module
from typing import Any, Final

from forge.embedded.api.schema.cel_library import FUNCTIONS
from forge.embedded.api.schema.cel_source import code_of
from forge.embedded.api.schema.cel_tree import CelNode, read
from forge.embedded.api.schema.model import Schema
from praxis_frozen import Frozen

KINDS: Final = {"BOOL": "bool", "STRING": "string", "DYN": "dyn"}
TIME_TYPES: Final = {"date-time": "timestamp", "date": "timestamp", "duration": "duration"}
"""The CEL type of a string field, by its format."""
STATUS: Final = re.compile(r"^[A-Z_]+: (.*?)(?: \[[A-Z_]+\])?$", re.DOTALL)
NO_KEY: Final = re.compile(r'^Key not found in map : "(.*)"$', re.DOTALL)
NO_OVERLOAD: Final = re.compile(r"^No matching overloads? found")
_MIXED_NUMBERS: Final = re.compile(r"'_[<>]=?_' applied to '\((?:u?int|double), (?:u?int|double)\)'")
_ONLY_IN_KUBERNETES: Final = re.compile(
    r"(?<![\w.])(format\.\w+|lists\.range|optional\.unwrap|semver|isSemver)\s*\("
    r"|\.(distinct|flatten|slice|sort|sortBy|reverse|first|last|unwrapOpt|indexOf|lastIndexOf)\s*\("
    r"|\.exists_one(?=\s*\(\s*\w+\s*,\s*\w+\s*,)"
    r"|\bstring(?=\((ip|cidr)\()"
)
"""The calls from Kubernetes' CEL libraries that may not compile here."""


class CelError(Exception):
    """A CEL compilation or evaluation error, with cel-go's message."""


class MixedNumbers(CelError):
    """The type checker refuses a comparison such as `1.5 > 1`, which Kubernetes allows."""


class CelUnsupported(Exception):
    """Kubernetes may accept the rule, but this engine cannot evaluate it. Such a rule refuses nothing."""


class CelProgram(Frozen):
    """A compiled expression with its result type name and syntax tree."""

    program: Any
    result: str
    tree: CelNode

    def evaluate(self, variables: Mapping[str, Any]) -> Any:
        """Evaluate to a plain Python value. Raises CelError."""
        try:
            value = self.program.eval(data=dict(variables))
        except RuntimeError as error:
            raise CelError(_go_message(str(error))) from None
        if value.type().name() == "ERROR":
            raise CelError(_go_message(str(value.value())))
        return value.plain_value()


@lru_cache(maxsize=1024)
def compile_expression(expression: str, self_type: str, old_type: str) -> CelProgram:
    """Compile an expression given the types of `self` and `oldSelf`. Raises CelError or CelUnsupported."""
    environment = _environment(self_type, old_type)
    try:
        program = environment.compile(expression)
    except RuntimeError as error:
        if "Syntax error" not in str(error) and (missing := _ONLY_IN_KUBERNETES.search(code_of(expression))):
            raise CelUnsupported(f"the engine has no function {missing[0].strip('.( ')}") from None
        problem = MixedNumbers if _MIXED_NUMBERS.search(str(error)) else CelError
        raise problem(f"compilation failed: {_go_message(str(error))}") from None
    tree = read(program.serialize())
    if any(node.name == "cel.@mapInsert" for node in tree.walk()):  # it compiles, but fails when it runs
        raise CelUnsupported("the engine has no function transformMap or transformMapEntry")
    name = program.return_type().name()
    return CelProgram(program, KINDS.get(name, name.lower()), tree)


# The tokens that cel-go lists in syntax errors. cel-expr-python stopped listing them after 0.1.3.
_EXPECTED_TOKENS = (
    "{'[', '{', '(', '.', '-', '!', 'true', 'false', 'null', "
    "NUM_FLOAT, NUM_INT, NUM_UINT, STRING, BYTES, IDENTIFIER}"
)


@cache
def _environment(self_type: str, old_type: str) -> Any:
    cel = import_module("cel_expr_python.cel")
    extensions = [
        getattr(import_module(f"cel_expr_python.ext.ext_{name.lower()}"), f"Ext{name}")()
        for name in ("Strings", "Math", "Optional", "Bindings", "Encoders")
    ]
    variables = {"self": cel.Type(self_type), "oldSelf": cel.Type(old_type)}
    config = cel.NewEnvConfigFromYaml("extensions: [{name: two-var-comprehensions}]")
    return cel.NewEnv(config=config, variables=variables, extensions=extensions, functions=_declarations(cel))


def _declarations(cel: Any) -> list[Any]:
    kinds = cel.Type
    types = {
        "string": kinds.STRING,
        "bool": kinds.BOOL,
        "int": kinds.INT,
        "double": kinds.DOUBLE,
        "dyn": kinds.DYN,
    }
    types |= {
        "list": kinds.List(kinds.DYN),
        "strings": kinds.List(kinds.STRING),
        "opaque": kinds.Map(kinds.STRING, kinds.DYN),
    }
    overloads: dict[str, list[Any]] = {}
    for index, function in enumerate(FUNCTIONS):
        overload = cel.Overload(
            id=f"k8s_{function.name}_{index}",
            return_type=types[function.gives],
            parameters=[types[name] for name in function.takes],
            is_member=function.is_method,
            impl=function.run,
        )
        overloads.setdefault(function.name, []).append(overload)
    return [cel.FunctionDecl(name, declared) for name, declared in overloads.items()]


def signature(schema: Schema, *, times_are_text: bool = False) -> str:
    """Return the CEL type of values of *schema*, such as `list<string>`.

    Objects become maps, so CEL cannot check their field names. The `cel_rule` module does that.

    Args:
        times_are_text: True to leave dates and durations untyped, because a running rule gets them as text.
    """
    if schema.int_or_string or schema.nullable:
        return "dyn"
    if schema.type in ("array", "object"):
        member = schema.items if schema.type == "array" else schema.additional
        inner = "dyn" if member is None else signature(member, times_are_text=times_are_text)
        return f"list<{inner}>" if schema.type == "array" else f"map<string, {inner}>"
    text_format = schema.raw.get("format") if schema.type == "string" else None
    if text_format == "byte":
        return "bytes"
    if text_format in TIME_TYPES:
        return "dyn" if times_are_text else TIME_TYPES[text_format]
    return {"integer": "int", "number": "double", "boolean": "bool", "string": "string"}.get(
        schema.type, "dyn"
    )


def _go_message(text: str) -> str:
    found = STATUS.match(text)
    plain = found[1] if found else text
    if key := NO_KEY.match(plain):
        return f"no such key: {key[1]}"
    if NO_OVERLOAD.match(plain):
        return "no such overload"
    return plain.replace("expecting expression", f"expecting {_EXPECTED_TOKENS}")

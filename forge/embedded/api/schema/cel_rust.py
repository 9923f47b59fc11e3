"""Evaluate CEL rules with common-expression-language, where cel-expr-python has no wheel.

This engine has no type checker, and some of its errors are no errors in Kubernetes. So a rule refuses an
object only if it is false, or if it reads a missing field or substring where no later item of a loop could
make it true. Otherwise it is unsupported.
"""

import re
from collections.abc import Callable, Mapping
from functools import cache
from importlib import import_module
from typing import Any, Final

from forge.embedded.api.schema.cel import CelError, CelUnsupported
from forge.embedded.api.schema.cel_library import FUNCTIONS, Function
from forge.embedded.api.schema.cel_source import code_of, outline, with_code_edited
from forge.embedded.api.schema.patterns import compiled
from praxis_frozen import Frozen

_BUILT_IN: Final = re.compile(
    r"[_@!-].*|contains|(starts|ends)With|u?int|double|string|bytes|dyn|type|timestamp|duration|get[A-Z]\w+"
    r"|of|ofNonZeroValue|none|hasValue|value|or|orValue"
)
_LOOP: Final = re.compile(r"\.\s*(all|exists)\s*\(")
"""Kubernetes goes on with these loops after an error in one item, and this engine does not."""
_OPTIONAL_CHAIN: Final = re.compile(
    r"(?:\.\?\s*\w++|\[\?[^\[\]]*\])(?:\s*\.\??\w++(?!\s*\()|\[\??[^\[\]]*\])*"
)
_SELECTION: Final = re.compile(r"\.\??\s*(?P<field>\w+)|\[\??(?P<key>[^\[\]]*)\]")
_TWO_VARIABLES: Final = re.compile(
    r"\.\s*(all|exists|existsOne|exists_one|transformList)\s*(?P<bracket>\()\s*(\w+)\s*,\s*(\w+)\s*,"
)
_BAD_SUBSTRING: Final = re.compile(r"^Function 'k8s_substring' error: .*IndexError: (.*)\. Check")
_PYTHON_TYPES: Final[Mapping[str, type]] = {"string": str, "int": int, "list": list, "opaque": dict}


class RustRule(Frozen):
    """A CEL rule that this engine has parsed. `transition` is true if it reads `oldSelf`."""

    program: Any
    functions: Mapping[str, Callable[..., Any]]
    transition: bool
    optional_old: bool
    may_outlive_errors: bool
    result: str = "dyn"
    parses_times: bool = True

    def evaluate(self, this: Any, old: Any, *, existed: bool) -> Any:
        """Return the rule's value. Raises CelError or CelUnsupported."""
        cel = import_module("cel")
        if self.optional_old:
            old = cel.OptionalValue.of(old) if existed else cel.OptionalValue.none()
        try:
            return self.program.execute(cel.Context({"self": this, "oldSelf": old}, dict(self.functions)))
        except KeyError as error:
            if self.may_outlive_errors:
                raise CelUnsupported(f"an item has no key {error.args[0]}") from None
            raise CelError(f"no such key: {error.args[0]}") from None
        except KeyboardInterrupt, SystemExit:
            raise
        except BaseException as error:  # noqa: BLE001 - a panic in Rust is no Exception
            if not self.may_outlive_errors and (bad_range := _BAD_SUBSTRING.match(str(error))):
                raise CelError(bad_range[1]) from None
            # The engine's message may quote the object's values.
            raise CelUnsupported(f"the engine raised {type(error).__name__}") from None


def compile_rule(expression: str, rewritten: str, *, optional_old: bool) -> RustRule:
    """Parse the *rewritten* form of a rule.

    Raises CelError for a syntax error in *expression*, and CelUnsupported for what the engine lacks.
    """
    try:
        program = import_module("cel").compile(with_code_edited(rewritten, _with_our_functions))
    except ValueError:
        raise _parse_error(expression) from None
    names = set(program.functions())
    # The engine lists a function such as `sets.contains` by its last word.
    functions = {name: one for name, one in _functions().items() if name.rpartition(".")[2] in names}
    provided = {name.rpartition(".")[2] for name in functions}
    if unknown := sorted(name for name in names - provided if not _BUILT_IN.fullmatch(name)):
        raise CelUnsupported(f"the engine has no function {unknown[0]}")
    transition = "oldSelf" in program.variables()
    return RustRule(program, functions, transition, optional_old, _may_outlive_errors(code_of(expression)))


def _may_outlive_errors(code: str) -> bool:
    """Return whether Kubernetes might find a rule true although an item of a loop fails.

    `all` then ends in the error or in false. Both refuse the object if that loop is the whole rule.
    """
    is_one_all = re.fullmatch(r"\s*[\w.]+\.all\(#*\)\s*", outline(code)) is not None
    return len(_LOOP.findall(code)) > (1 if is_one_all else 0)


def _parse_error(expression: str) -> CelError | CelUnsupported:
    """Return the error for a rule that did not parse after it was rewritten, which may be the cause."""
    try:
        import_module("cel").compile(expression)
    except ValueError as error:
        if "Syntax error" in str(error):
            return CelError("compilation failed: ERROR: " + str(error).partition(": ERROR: ")[2])
    return CelUnsupported("the engine cannot parse it")


def _with_our_functions(code: str) -> str:
    """Replace what this engine gets wrong: `size` counts bytes, `matches` is not RE2, and `.?` is unknown."""

    def selection(found: re.Match[str]) -> str:
        return f".k8s_select({found['key'] if found['field'] is None else repr(found['field'])})"

    code = re.sub(r"\b(size|matches)(?=\s*\()", r"k8s_\1", _with_one_variable_loops(code))
    return _OPTIONAL_CHAIN.sub(lambda chain: _SELECTION.sub(selection, chain[0]), code)


def _with_one_variable_loops(code: str) -> str:
    """Turn each `all(k, v, ...)` into a loop over pairs, with a loop over one item to bind each variable."""
    for loop in reversed(list(_TWO_VARIABLES.finditer(code))):
        name, _, key, value = loop.groups()
        macro, after = ("map", ".flatten(2)") if name == "transformList" else (name, "")
        end = loop.start("bracket") + outline(code[loop.start("bracket") :]).find(")")
        if end >= loop.end():  # otherwise the bracket is never closed
            head = (
                f".k8s_pairs().{macro}(k8s_pair, [k8s_pair[0]].{macro}({key}, [k8s_pair[1]].{macro}({value},"
            )
            code = f"{code[: loop.start()]}{head}{code[loop.end() : end]}))){after}{code[end + 1 :]}"
    return code


@cache
def _functions() -> dict[str, Callable[..., Any]]:
    libraries = import_module("cel.stdlib").EXTENSIONS
    functions: dict[str, Callable[..., Any]] = {"bool": libraries["core"]["bool"]}
    for library in ("strings", "math", "encoders", "lists"):
        functions |= libraries[library]
    del functions["contains"]  # the built-in one is for strings, as in Kubernetes
    for name in {function.name for function in FUNCTIONS}:
        functions[name] = _by_argument_types([one for one in FUNCTIONS if one.name == name])
    return functions | {"k8s_size": len, "k8s_matches": _matches, "k8s_select": _select, "k8s_pairs": _pairs}


def _by_argument_types(overloads: list[Function]) -> Callable[..., Any]:
    def call(*arguments: Any) -> Any:
        for overload in overloads:
            types = [_PYTHON_TYPES[name] for name in overload.takes]
            if len(types) == len(arguments) and all(map(isinstance, arguments, types, strict=True)):
                return overload.run(*arguments)
        raise TypeError("no such overload")

    return call


def _matches(text: str, pattern: str) -> bool:
    regex = compiled(pattern)
    if regex is None:
        raise ValueError("the pattern cannot be translated")
    return regex.search(text) is not None


def _pairs(value: Any) -> list[list[Any]]:
    return [list(pair) for pair in (enumerate(value) if isinstance(value, list) else value.items())]


def _select(value: Any, key: Any) -> Any:
    optional = import_module("cel").OptionalValue
    if isinstance(value, optional):
        if not value.has_value():
            return value
        value = value.value()
    is_present = 0 <= key < len(value) if isinstance(value, list) else key in value
    return optional.of(value[key]) if is_present else optional.none()

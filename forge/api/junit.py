"""Write test results as JUnit XML, which CI systems display. No I/O."""

from collections import Counter
from collections.abc import Sequence
from xml.etree import ElementTree as ET

from praxis_frozen import Frozen


class JUnitCase(Frozen):
    """One result for `junit_xml`. It has passed unless *failure*, *error* or *skipped* gives a reason."""

    name: str
    failure: str = ""
    error: str = ""
    skipped: str = ""
    output: str = ""
    seconds: float | None = None


class JUnitSuite(Frozen):
    """A group of results for `junit_xml`."""

    name: str
    cases: Sequence[JUnitCase]
    seconds: float | None = None


def junit_xml(name: str, suites: Sequence[JUnitSuite]) -> str:
    """Return a JUnit XML document. Control characters, which XML forbids, become spaces."""
    root = ET.Element("testsuites", name=_legal(name))
    for suite in suites:
        element = ET.SubElement(root, "testsuite", _time(suite.seconds), name=_legal(suite.name))
        for case in suite.cases:
            _add_case(element, suite.name, case)
        tags = Counter(inner.tag for inner in element.iter())
        element.set("tests", str(len(suite.cases)))
        element.set("failures", str(tags["failure"]))
        element.set("errors", str(tags["error"]))
        element.set("skipped", str(tags["skipped"]))
    return ET.tostring(root, encoding="unicode", xml_declaration=True)


def _add_case(suite: ET.Element, suite_name: str, case: JUnitCase) -> None:
    names = {"classname": _legal(suite_name), "name": _legal(case.name)}
    element = ET.SubElement(suite, "testcase", names | _time(case.seconds))
    for tag, message in (("failure", case.failure), ("error", case.error), ("skipped", case.skipped)):
        if message:
            ET.SubElement(element, tag, message=_legal(message))
    if case.output:
        ET.SubElement(element, "system-out").text = _legal(case.output)


def _time(seconds: float | None) -> dict[str, str]:
    return {} if seconds is None else {"time": f"{seconds:.3f}"}


def _legal(text: str) -> str:
    return "".join(character if character.isprintable() or character == "\n" else " " for character in text)

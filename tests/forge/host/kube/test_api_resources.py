"""Resource name resolution, URL paths and apply order."""

import pytest

from forge.host.kube.api_resources import BUILTIN, ApiResource, ResourceIndex, split
from forge.host.kube.apply_order import defined_kinds, group_by_rank
from forge.threads import parallel_map
from tests.forge.kit.kube_contract import thing, widget_definition

INDEX = ResourceIndex(
    [
        *BUILTIN.resources,
        ApiResource("x.io", "v1", "Widget", "widgets", "widget", ("wd", "po")),
        ApiResource("x.io", "v1beta1", "Widget", "widgets", "widget"),
        ApiResource("y.io", "v1", "Widget", "widgets", "widget", namespaced=False),
    ]
)


@pytest.mark.parametrize(
    ("word", "expected"),
    [
        ("deploy", "apps/v1 Deployment"),
        ("Deployment", "apps/v1 Deployment"),
        ("deployments.apps", "apps/v1 Deployment"),
        ("deployment.v1.apps", "apps/v1 Deployment"),
        ("svc", "v1 Service"),
        ("crd", "apiextensions.k8s.io/v1 CustomResourceDefinition"),
        ("po", "v1 Pod"),
        ("wd", "x.io/v1 Widget"),
        ("widgets", "x.io/v1 Widget"),
        ("widget.y.io", "y.io/v1 Widget"),
        ("widgets.v1beta1.x.io", "x.io/v1beta1 Widget"),
        ("widgets.z.io", None),
        ("nothing", None),
        ("", None),
    ],
)
def test_a_resource_name_resolves_to_a_kind(word: str, expected: str | None) -> None:
    found = INDEX.resolve(word)
    assert (found and f"{found.api_version} {found.kind}") == expected


@pytest.mark.parametrize(
    ("resource", "where", "path"),
    [
        (BUILTIN.kind("v1", "Pod"), ("shop", "a", "log"), "/api/v1/namespaces/shop/pods/a/log"),
        (BUILTIN.kind("apps/v1", "Deployment"), ("", "", ""), "/apis/apps/v1/deployments"),
        (BUILTIN.kind("v1", "Namespace"), ("ignored", "shop", ""), "/api/v1/namespaces/shop"),
    ],
)
def test_a_kind_has_a_path(resource: ApiResource, where: tuple[str, str, str], path: str) -> None:
    assert resource.path(*where) == path


@pytest.mark.parametrize(
    ("text", "expected"),
    [("deploy/web", ("deploy", "web")), (" pods ", ("pods", "")), ("a/b/c", ("a", "b/c"))],
)
def test_type_and_name(text: str, expected: tuple[str, str]) -> None:
    assert split(text) == expected


def test_objects_are_applied_in_dependency_order() -> None:
    kinds = [
        ("admissionregistration.k8s.io/v1", "ValidatingWebhookConfiguration"),
        ("lab.test/v1", "Widget"),
        ("apps/v1", "Deployment"),
        ("v1", "Secret"),
        ("rbac.authorization.k8s.io/v1", "Role"),
        ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
        ("v1", "Namespace"),
        ("apps/v1", "StatefulSet"),
    ]
    objects = [thing(kind, "a", api_version=version) for version, kind in kinds]
    assert group_by_rank(objects) == [[5, 6], [3, 4], [2, 7], [1], [0]]
    assert group_by_rank([]) == []


def test_crds_declare_their_kinds() -> None:
    gone = widget_definition("gadgets")
    gone["spec"]["versions"][0]["served"] = False
    odd = thing(
        "CustomResourceDefinition", "odd", api_version="apiextensions.k8s.io/v1", spec={"versions": [3]}
    )
    assert defined_kinds([widget_definition(), gone, odd, thing("Secret", "s")]) == {
        ("lab.test/v1", "Widget")
    }


def test_parallel_work_keeps_order_and_an_error_cancels_pending_items() -> None:
    assert parallel_map(lambda n: n * n, range(100), 8) == [n * n for n in range(100)]
    begun: list[int] = []

    def work(number: int) -> int:
        begun.append(number)
        if number == 3:
            raise ValueError("no")
        return number

    with pytest.raises(ValueError, match="no"):
        parallel_map(work, range(10_000), 2)
    assert len(begun) < 10_000

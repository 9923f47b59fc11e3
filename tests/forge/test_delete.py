"""Nothing with data reaches an adapter's delete without passing the policy."""

import ast
from pathlib import Path

import pytest

import forge
from forge.delete import with_data
from forge.errors import ForgeError, OperationFailed
from forge.plan.data_safety.deletion_policy import Deletion, DeletionPolicy
from forge.plan.interfaces.kube import FORBIDDEN
from forge.plan.objects import ObjectRef
from tests.forge.kit.fake_kube_api import FakeCluster, FakeKube, kube_with, manifest

ROOT = Path(forge.__file__).parent
ABOVE_THE_ADAPTERS = (
    *("api", "app", "cli", "drill", "fault_run", "kinds"),
    *("plan", "render", "spec", "stack", "sweep", "ui"),
)
DELETING = {"remove", "delete", "rmtree", "unlink", "power_switch"} | {
    f"remove_{x}" for x in ("service", "volume", "network", "one_off")
}
EXEMPT = {
    "app/attach/commands.py:_delete_files": "Forge's own files about an attachment",
    "app/attach/commands.py:detach": "the record of the attachment",
    "app/faults/pod_network.py:_apply": "a fault's firewall rules",
    "app/faults/pod_network.py:restore": "a fault's firewall rules",
    "app/clusters.py:unmerge": "Forge's own list of merged kubeconfigs",
    "app/kubeconfig_files.py:_remove": "Forge's own link and file, after others' entries are saved",
    "app/kubeconfig_files.py:remove_abandoned": "Forge's own link to a file that is gone",
    "app/environments.py:remove_orphans": "`gc`, which has no plan",
    "app/state_cleanup.py:delete_state": "Forge's own files, at the end of `down`",
    "app/reconcile/failure_log.py:save_failures": "Forge's own copy of an earlier error",
    "app/reconcile/executor.py:_remove": "a kind's `remove`, which this test covers",
    "cli/fault_run.py:_clear_report": "the files of an earlier sweep or drill",
    "app/faults/sent_data.py": "a list",
    "app/logs/bundle.py": "a set",
    "spec/images.py": "a list",
    "spec/schema.py": "a list",
    "stack/order/dependencies.py": "a list",
}
WITHOUT_DATA = {"forward", "empty_namespace", "pods", "broken_pods", "saved_undo"}


def functions(path):
    tree = ast.parse(path.read_text())
    return [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]


def lines_with(function, names):
    return [n.lineno for n in ast.walk(function) if isinstance(n, ast.Attribute) and n.attr in names]


def deleting_functions():
    for package in ABOVE_THE_ADAPTERS:
        for path in (ROOT / package).rglob("*.py"):
            for function in functions(path):
                if lines_with(function, DELETING):
                    yield f"{path.relative_to(ROOT)}:{function.name}"


@pytest.mark.slow
def test_only_the_delete_module_calls_an_adapters_delete():
    found = {name if name in EXEMPT else name.partition(":")[0] for name in deleting_functions()}
    assert found == set(EXEMPT)


def test_each_function_that_may_delete_data_asks_the_policy_first():
    deleting = [function for function in functions(ROOT / "delete.py") if lines_with(function, DELETING)]
    assert len(deleting) > 10
    for function in (one for one in deleting if one.name not in WITHOUT_DATA):
        asked = min(lines_with(function, {"check"}), default=None)
        assert asked is not None, function.name
        assert asked < min(lines_with(function, DELETING)), function.name


@pytest.mark.parametrize(
    ("module", "verb"), [("helm/client.py", "uninstall"), ("helm/upgrade.py", "upgrade")]
)
def test_helm_deletes_from_one_place_which_asks_the_policy(module, verb):
    texts = {str(path.relative_to(ROOT / "stack")): path.read_text() for path in ROOT.glob("stack/**/*.py")}
    assert [name for name, text in texts.items() if f'"{verb}", "--' in text] == [module]
    assert "delete.before_helm(" in texts[module]


DATA = Deletion("cluster/east", is_ours=True, holds_data=True)
REQUESTED = Deletion("Namespace shop", is_ours=False, holds_data=True, is_requested=True)
NAMED = frozenset({(None, "cluster/east")})


@pytest.mark.parametrize(
    ("policy", "deletion", "code"),
    [
        pytest.param(DeletionPolicy("up", NAMED), DATA, None, id="up, as planned"),
        pytest.param(DeletionPolicy("up"), DATA, "FG0874", id="up, not in the plan"),
        pytest.param(DeletionPolicy("up"), REQUESTED, None, id="up, a delete step"),
        pytest.param(DeletionPolicy("down"), DATA, None, id="down"),
        pytest.param(DeletionPolicy("start", NAMED), DATA, "FG0874", id="start, even as planned"),
        pytest.param(DeletionPolicy("stack apply"), REQUESTED, "FG0874", id="stack apply, a delete step"),
        pytest.param(DeletionPolicy(), DATA, "FG0874", id="a caller that names no command"),
        pytest.param(
            DeletionPolicy("start"), Deletion("x", is_ours=True, holds_data=False), None, id="no data"
        ),
        pytest.param(
            DeletionPolicy("down"), Deletion("x", is_ours=False, holds_data=False), "FG0876", id="foreign"
        ),
    ],
)
def test_the_policy(policy, deletion, code):
    try:
        policy.check(deletion)
    except ForgeError as error:
        refusal = error.code
    else:
        refusal = None
    assert refusal == code


DATABASE = ObjectRef("example.com/v1", "Database", "shop", "db")


def owned_by(*kinds, kind="PersistentVolumeClaim", version="v1"):
    owners = [{"apiVersion": "example.com/v1", "kind": owner, "name": "db"} for owner in kinds]
    return manifest(version, kind, "shop", "db", ownerReferences=owners)


@pytest.mark.parametrize(
    ("claim_owner", "holding"),
    [("Database", [DATABASE]), ("StatefulSet", [DATABASE]), ("Pod", []), ("Backup", [])],
)
def test_an_object_holds_the_data_of_the_claims_that_go_with_it(claim_owner, holding):
    kube = kube_with(
        owned_by(claim_owner),
        owned_by("Database", kind="StatefulSet", version="example.com/v1"),
        owned_by("StatefulSet", kind="Pod", version="example.com/v1"),
    )
    assert with_data([DATABASE], kube) == holding


class ForbiddingKube(FakeKube):
    def select(self, *_):
        raise OperationFailed(FORBIDDEN, "cannot list the claims")


def test_unreadable_claims_count_as_absent_only_if_they_are_forbidden():
    assert with_data([DATABASE], ForbiddingKube(FakeCluster())) == []
    with pytest.raises(OperationFailed):
        with_data([DATABASE], FakeKube(FakeCluster(down=True)))


def test_every_owner_of_a_claim_counts():
    kube = kube_with(owned_by("Pod", "Database"))
    assert with_data([DATABASE], kube) == [DATABASE]

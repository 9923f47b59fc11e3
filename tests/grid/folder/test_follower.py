"""A site's folder follows edits, keeps what the operator wrote, and loses nothing to a fault."""

import shutil
from contextlib import asynccontextmanager, closing

import pytest
import yaml

from grid.contract.status import EdgeCap
from grid.crd.site import read_site
from grid.folder.api import FolderApi
from grid.folder.declared import read_declared
from grid.folder.follower import FolderFollower
from grid.folder.layout import FolderError
from grid.folder.objects import ObjectKey
from grid.folder.references import essentials
from grid.kube.api import CONFIG_MAP, GRID_NETWORK, GRID_SITE, INFERENCE_PROVIDER, KubeError
from grid.reconcile.check import capped_at_edge
from grid.reconcile.main import main
from tests.grid.kit.chart_sites import admin
from tests.grid.kit.resources import provider

pytestmark = pytest.mark.slow

NAMESPACE = "grid-system"
NEEDED = essentials("east", NAMESPACE)
LEDGER = {"spendLedger": {"sites": [{"site": "east", "microUsd": {"admin": 7}}]}}
WEST = {"metadata": {"name": "west", "labels": {"found": "yes"}}, "spec": {"gridNetworkRef": "production"}}


@pytest.fixture
def root(tmp_path):
    admin(tmp_path, "init east --host 127.0.0.1 --region eu --model m=http://127.0.0.1:1")
    return tmp_path / "east"


@asynccontextmanager
async def running(root, needed=()):
    with closing(FolderApi(root)) as api:
        follower = FolderFollower(root, api, read_declared(root, NAMESPACE, needed))
        await follower.publish()
        yield follower


async def settle(follower):
    await follower.poll()
    await follower.poll()


def edit(path, old, new):
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


async def region(follower):
    return (await follower.api.get(GRID_SITE, "east"))["spec"]["region"]


async def providers(follower):
    return [each["metadata"]["name"] for each in (await follower.api.list(INFERENCE_PROVIDER)).items]


async def test_an_edit_counts_once_the_file_has_settled(root):
    async with running(root) as follower:
        before = await follower.api.get(GRID_SITE, "east")
        path = root / "resources/site.yaml"
        text = path.read_text()
        path.write_text("")
        await follower.poll()
        path.write_text(text.replace("region: eu", "region: us"))
        await settle(follower)
        after = await follower.api.get(GRID_SITE, "east")
    assert after["spec"]["region"] == "us"
    assert (after["metadata"]["uid"], after["metadata"]["generation"]) == (before["metadata"]["uid"], 2)


async def test_a_faulty_file_changes_nothing_and_blocks_no_revocation(root):
    async with running(root) as follower:
        edit(root / "resources/site.yaml", "region: eu", "regoin: us")
        edit(root / "resources/network.yaml", "revokedSites: []", "revokedSites: [west]")
        (root / "resources/providers.yaml").unlink()
        await settle(follower)
        network = await follower.api.get(GRID_NETWORK, "production")
        assert network["spec"]["trust"]["revokedSites"] == ["west"]
        assert (await region(follower), await providers(follower)) == ("eu", ["m"])
        assert "site.yaml:8: spec.regoin: unknown field" in follower.problems[0]

        edit(root / "resources/site.yaml", "regoin", "region")
        await settle(follower)
        assert (await region(follower), await providers(follower), follower.problems) == ("us", [], ())


def paid_api(name, **spending):
    paid = provider(name, backendKind="api_provider", gridNetworkRef="production", spending=spending)
    return paid | {"metadata": {"name": name}}


async def test_a_paid_api_keeps_its_cap_and_only_a_stored_one_may_lack_it(root, capsys):
    def write(name, **spending):
        (root / f"resources/{name}.yaml").write_text(yaml.safe_dump(paid_api(name, **spending)))

    async def spending_of(name):
        return (await follower.api.get(INFERENCE_PROVIDER, name))["spec"]["spending"]

    write("stored", inputPrice=1)
    write("capped", inputPrice=1, usdPerMonth=5)
    with closing(FolderApi(root)) as api:  # as an earlier release has left it
        await api.declare(
            {ObjectKey(INFERENCE_PROVIDER.plural, "", "stored"): paid_api("stored", inputPrice=1)}
        )
    async with running(root) as follower:
        await settle(follower)
        assert (await providers(follower), follower.problems) == (["capped", "m", "stored"], ())
        assert main(["--dir", str(root), "--check"]) == 2
        assert "InferenceProvider stored: a paid API needs a cap" in capsys.readouterr().err
        write("stored", inputPrice=2)
        write("capped", inputPrice=1)
        write("new", inputPrice=1)
        await settle(follower)
        assert ["`unlimited: true`" in problem for problem in follower.problems] == [True, True]
    async with running(root) as follower:
        assert await providers(follower) == ["capped", "m", "stored"]
        assert await spending_of("stored") == {"inputPrice": 2}
        assert await spending_of("capped") == {"inputPrice": 1, "usdPerMonth": 5}
        write("capped", inputPrice=1, usdPerMonth=None)
        await settle(follower)
        assert await spending_of("capped") == {"inputPrice": 1, "usdPerMonth": None}


async def test_a_folder_without_state_starts_without_its_uncapped_api_and_serves_the_rest_of_that_file(root):
    file = root / "resources/providers.yaml"
    file.write_text(f"{file.read_text()}---\n{yaml.safe_dump(paid_api('vendor'))}")
    for _ in ("first start", "restart"):
        async with running(root) as follower:
            await settle(follower)
            assert await providers(follower) == ["m"]
            (problem,) = follower.not_ready()
            assert problem.startswith(f"{file}: InferenceProvider vendor: ")
            assert "`spending: {usdPerMonth: 100}`" in problem
    async with running(root) as follower:
        edit(file, "spending: {}", "spending: {usdPerMonth: 100}")
        await settle(follower)
        assert (await providers(follower), follower.problems) == (["m", "vendor"], ())


@pytest.mark.parametrize(("capped", "is_offered"), [("ab", True), ("a", False)])
def test_a_cap_at_the_sites_edge_is_enough_for_a_first_start(root, capped, is_offered):
    api = paid_api("vendor")
    api["spec"] |= {"spending": None, "models": [{"name": "a"}, {"name": "b"}]}
    (root / "resources/vendor.yaml").write_text(yaml.safe_dump(api))
    caps = [EdgeCap(model=model, cluster="", spending="{usdPerDay: 1}") for model in capped]
    declared = read_declared(root, NAMESPACE, (), lambda documents: capped_at_edge(documents, "east", caps))
    assert (ObjectKey(INFERENCE_PROVIDER.plural, "", "vendor") in declared.documents) is is_offered
    assert declared.problems or declared.problems_if_new()


async def test_a_second_copy_of_a_resource_does_not_replace_it(root):
    async with running(root) as follower:
        for name in ("a.yaml", "z.yaml", ".hidden.yaml"):
            shutil.copy(root / "resources/site.yaml", root / "resources" / name)
            edit(root / "resources" / name, "region: eu", "region: us")
        await settle(follower)
        assert await region(follower) == "eu"
        assert ["GridSite east is also in" in problem for problem in follower.problems] == [True, True]


async def test_what_the_operator_wrote_outlasts_it(root):
    overlay = {"metadata": {"name": "o", "namespace": NAMESPACE}, "data": {"k.json": "1"}}
    async with running(root) as follower:
        await follower.api.apply(
            GRID_NETWORK, {"metadata": {"name": "production"}, "status": LEDGER}, "status"
        )
        west = await follower.api.apply(GRID_SITE, WEST)
        await follower.api.apply(CONFIG_MAP, overlay)
    shutil.rmtree(root / "state/configmaps")
    (root / "resources/providers.yaml").unlink()
    async with running(root) as follower:
        assert (await follower.api.get(GRID_NETWORK, "production"))["status"] == LEDGER
        assert (await follower.api.get(GRID_SITE, "west"))["metadata"]["uid"] == west["metadata"]["uid"]
        assert (root / "state/configmaps/grid-system/o/k.json").read_text() == "1"
        assert await providers(follower) == []


async def test_spend_outlasts_a_network_that_was_moved_away(root):
    path = root / "resources"
    async with running(root) as follower:
        await follower.api.apply(
            GRID_NETWORK, {"metadata": {"name": "production"}, "status": LEDGER}, "status"
        )
        path.rename(root / "away")
        path.mkdir()
        await settle(follower)
    async with running(root) as follower:
        assert (await follower.api.list(GRID_NETWORK)).items == ()
        (root / "away").rename(path)
        await settle(follower)
        assert (await follower.api.get(GRID_NETWORK, "production"))["status"] == LEDGER


async def test_a_file_adds_to_a_discovered_site_and_owns_its_fields(root):
    async with running(root) as follower:
        found = await follower.api.apply(GRID_SITE, WEST | {"spec": WEST["spec"] | {"region": "us"}})
        text = (root / "resources/site.yaml").read_text()
        (root / "resources/west.yaml").write_text(text.replace("name: east", "name: west"))
        await settle(follower)
        site = read_site(await follower.api.get(GRID_SITE, "west"))
        assert (site.spec.region, site.metadata.labels) == ("eu", {"found": "yes"})
        assert ("spec", "region") in site.metadata.declared
        assert ("metadata", "labels", "found") in site.metadata.ours - site.metadata.declared
        with pytest.raises(KubeError, match="409"):
            await follower.api.apply(GRID_SITE, found)


async def test_a_write_that_cannot_be_stored_is_not_served(root):
    async with running(root) as follower:
        (root / "state/objects/gridsites/west.json").mkdir()
        with pytest.raises(KubeError, match="cannot write to"):
            await follower.api.apply(GRID_SITE, WEST)
        with pytest.raises(KubeError, match="404"):
            await follower.api.get(GRID_SITE, "west")


async def test_a_watch_that_falls_behind_must_list_again(root):
    with closing(FolderApi(root)) as api:
        version = (await api.list(CONFIG_MAP)).resource_version
        for number in range(130):
            await api.apply(GRID_SITE, WEST | {"spec": {"region": str(number)}})
        with pytest.raises(KubeError, match="410"):
            await anext(api.watch(GRID_SITE, version))


async def test_gateways_get_the_networks_ca_and_only_the_secrets_that_providers_name(root):
    def secret(name):
        document = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}}
        (root / f"secrets/{name}.yaml").write_text(yaml.safe_dump(document | {"stringData": {"token": name}}))

    async with running(root) as follower:
        old_key = (root / "state/tls/tls.key").read_text()
        admin(root.parent, "renew east")
        secret("named")
        secret("other")
        auth = "auth: {strategy: bearer_token, secretRef: {name: named, namespace: grid-system}}"
        edit(root / "resources/providers.yaml", "metricsConfig: {}", auth)
        edit(root / "resources/network.yaml", "caBundle: |\n", "caBundle: |\n      another CA\n")
        await settle(follower)
        assert (root / "state/tls/tls.key").read_text() != old_key
        assert len(list(root.glob("state/tls/..*/tls.key"))) == 2, "the link and one version"
        assert (root / "state/tls/ca.crt").read_text().startswith("another CA\n")
        assert [path.read_text() for path in root.glob("state/credentials/*/token")] == ["named"]

        (root / "secrets/named.yaml").unlink()
        await settle(follower)
        assert list(root.glob("state/credentials/*")) == []
    assert not any(b"tls.key" in path.read_bytes() for path in root.glob("state/objects/**/*.json"))


async def test_a_second_operator_and_damaged_state_are_refused(root):
    async with running(root):
        with pytest.raises(FolderError, match="another grid-operator uses this folder"):
            FolderApi(root)
    (root / "state/objects/gridsites/east.json").write_text("{")
    with pytest.raises(FolderError, match=r"east\.json: damaged"):
        FolderApi(root)
    assert main(["--dir", str(root), "--check"]) == 2


@pytest.mark.parametrize(
    ("file", "old", "new", "message"),
    [
        ("resources/site.yaml", "region", "regoin", "site.yaml:8: spec.regoin: unknown field"),
        ("operator.env", "GRID_SWIM_BIND", "GRID_SWIM_BOUND", "operator.env:3: expected NAME=VALUE"),
    ],
)
def test_an_operator_that_never_ran_does_not_start_on_a_fault(root, capfd, file, old, new, message):
    assert main(["--dir", str(root), "--check"]) == 0
    edit(root / file, old, new)
    assert main(["--dir", str(root)]) == 2
    (line,) = capfd.readouterr().err.splitlines()
    assert message in line


async def test_without_its_network_a_site_does_not_fall_back_to_the_cas_of_its_last_renewal(root):
    async with running(root) as follower:
        assert (root / "state/tls/ca.crt").exists()
        for path in root.glob("resources/*"):
            path.unlink()
        await settle(follower)
    assert not (root / "state/tls/ca.crt").exists()


@pytest.mark.parametrize(
    ("file", "change", "message"),
    [
        ("resources/providers.yaml", ("endpoint", "endpiont"), "spec.endpiont: unknown field"),
        (
            "resources/providers.yaml",
            ("production", "prod"),
            "InferenceProvider m needs the GridNetwork prod",
        ),
        ("resources/network.yaml", ("grid-swim-key", "swim"), "needs the Secret swim with the key key"),
        ("resources/network.yaml", ("BEGIN", "BEGUN"), "caBundle: must hold CA certificates"),
        ("resources/network.yaml", None, "needs the GridNetwork production"),
        ("resources/site.yaml", None, "this site needs the GridSite east"),
        ("secrets/site-tls.yaml", ("data:", "dta:"), "dta: unknown field"),
        ("secrets/site-tls.yaml", None, "this site needs the Secret site-tls"),
    ],
)
async def test_the_check_a_running_operator_and_a_restarted_one_agree(root, capfd, file, change, message):
    def state():
        return {path: path.read_bytes() for path in root.glob("state/**/*") if path.is_file()}

    async with running(root, NEEDED) as follower:
        before = state()
        if change is None:
            (root / file).unlink()
        else:
            edit(root / file, *change)
        await settle(follower)
    async with running(root, NEEDED) as restarted:
        assert await providers(restarted) == ["m"]
    assert state() == before
    assert restarted.declared.problems == follower.problems
    assert main(["--dir", str(root), "--check"]) == 2
    assert message in capfd.readouterr().err


async def test_a_restart_does_not_let_a_stale_copy_undo_a_revocation(root):
    network = root / "resources/network.yaml"
    stale = network.read_text()
    edit(network, "revokedSites: []", "revokedSites: [west]")
    async with running(root):
        network.with_name("old.yaml").write_text(stale)
        edit(network, "seeds:", "seeds: [")
    async with running(root) as follower:
        in_force = await follower.api.get(GRID_NETWORK, "production")
    assert in_force["spec"]["trust"]["revokedSites"] == ["west"]

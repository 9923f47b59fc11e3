"""Operators and gateways from grid-admin's files: sites join, renew, rotate their CA and are revoked."""

import base64
import contextlib
import ssl
import subprocess
import sys
from functools import partial
from itertools import permutations

import httpx
import pytest
import yaml

from tests.grid.kit.chart_sites import admin, ask, no_failed_request, presented, render, running_site
from tests.kit.eventually import eventually
from tests.kit.ports import free_port

pytestmark = [pytest.mark.apiserver, pytest.mark.needs("kubectl")]


class Grid:
    """Each site serves only the model with its name, so a request for another's crosses between them."""

    def __init__(self, folder, stack):
        self.folder, self.stack, self.sites, self.clients = folder, stack, {}, {}
        self.lives = {}
        self.port = free_port()
        argv = [sys.executable, "-m", "edge.simulator", f"--port={self.port}", f"--admin-port={free_port()}"]
        stack.callback(
            stack.enter_context(
                subprocess.Popen(
                    [*argv, "--host=127.0.0.1", "--models=east,west,south"], stdout=subprocess.DEVNULL
                )
            ).kill
        )

    def add(self, name, through=""):
        options = f"{name} --model {name}=http://127.0.0.1:{self.port}"
        if through:
            admin(self.folder, f"request {name}")
            admin(self.folder, f"invite {name} --seed {self.sites[through].address('grid-swim')}:7946")
        admin(self.folder, f"{'join' if through else 'init'} {options}")
        self.install(name)

    def install(self, name, cluster=""):
        life = self.lives[name] = self.stack.enter_context(contextlib.ExitStack())
        self.sites[name] = life.enter_context(running_site(self.folder, name, cluster))
        self.clients[name] = life.enter_context(self.sites[name].client())

    def requests(self, *names):
        return [partial(ask, self.clients[edge], model) for edge, model in permutations(names, 2)]

    def await_answers(self, *names):
        for request in self.requests(*names):
            eventually(request, "ok".__eq__)

    def renew(self, name, *watchers):
        """Renew a site with a new key, and wait until its gateway and the *watchers* have the certificate."""
        site = self.sites[name]
        admin(self.folder, f"renew {name}")
        site.apply_secrets("site-tls.yaml")
        data = yaml.safe_load((self.folder / name / "secrets/site-tls.yaml").read_text())["data"]
        chain = base64.b64decode(data["tls.crt"]).decode()
        eventually(partial(presented, site.address("provider")), chain.startswith)
        for watcher in watchers:
            eventually(partial(signed_with, self.sites[watcher], name), chain.__eq__)

    def set_trust(self, *names, **changes):
        values = yaml.safe_load((self.folder / "grid.yaml").read_text())
        values["trust"] |= changes
        (self.folder / "grid.yaml").write_text(yaml.safe_dump(values))
        for name in names:
            self.sites[name].apply_chart()


def refusal(caller, site, folder):
    """The error code of a site's provider gateway for a request that has only *caller*'s certificate."""
    data = yaml.safe_load((folder / caller / "secrets/site-tls.yaml").read_text())["data"]
    pair = folder.with_name("pair.pem")
    pair.write_bytes(base64.b64decode(data["tls.crt"]) + base64.b64decode(data["tls.key"]))
    context = ssl.create_default_context(cadata=base64.b64decode(data["ca.crt"]).decode())
    context.load_cert_chain(pair)
    with httpx.Client(verify=context, trust_env=False, timeout=30) as http:
        url, name = (
            f"https://{site.address('provider')}:8443/v1/chat/completions",
            f"{site.name}.grid.internal",
        )
        return http.post(url, json={"model": site.name}, extensions={"sni_hostname": name}).json()["error"][
            "code"
        ]


def signed_with(watcher, name):
    status = watcher.status_of(name)
    return ("SignatureVerified" in str(status["conditions"]) and status["publicCertPem"]) or ""


@pytest.fixture
def grid(tmp_path):
    with contextlib.ExitStack() as stack:
        grid = Grid(tmp_path / "sites", stack)
        grid.add("east")
        grid.add("west", through="east")
        yield grid


@pytest.mark.long
def test_two_sites_answer_through_a_renewal(grid):
    grid.await_answers("east", "west")
    with no_failed_request(*grid.requests("east", "west")):
        grid.renew("west", "east")
    for site in grid.sites.values():  # what `helm install --wait` waits for
        site.node.kubectl("wait gridnetworks,gridsites,inferenceproviders --all --for=condition=Ready")


@pytest.mark.long
def test_a_third_site_joins_unannounced_and_the_ca_rotates(grid):
    everyone = ("east", "west", "south")
    grid.await_answers("east", "west")
    with no_failed_request(*grid.requests("east", "west")):
        grid.add("south", through="west")
        grid.await_answers(*everyone)

    with no_failed_request(*grid.requests(*everyone)):
        admin(grid.folder, "new-ca")
        old, new = (path.read_text() for path in sorted(grid.folder.glob("_ca/ca-*.crt")))
        grid.set_trust(*everyone, caBundle=old + new)
        for name in everyone:
            grid.renew(name)  # still from the old CA; it shows that the pods have the new bundle
        for name in everyone:
            admin(grid.folder, f"invite {name}")
            grid.renew(name, *(other for other in everyone if other != name))
        grid.set_trust(*everyone, caBundle=new)


@pytest.mark.long
def test_a_revoked_site_stays_out_when_it_renews(grid):
    grid.add("south", through="east")
    grid.await_answers("east", "west", "south")
    with no_failed_request(*grid.requests("east", "south")):
        grid.set_trust("east", "south", revokedSites=["west"])
        for name in ("east", "south"):
            overlay = "-n grid-system get configmap grid-overlay-production-edge -o jsonpath={.data}"
            eventually(partial(grid.sites[name].node.kubectl, overlay), lambda seen: "west" not in seen)
            eventually(partial(ask, grid.clients[name], "west"), "ok".__ne__)
            eventually(partial(ask, grid.clients["west"], name), "ok".__ne__)
        grid.set_trust(revokedSites=[])  # in the west's own copy of the file
        grid.renew("west")
        east = grid.sites["east"]
        assert refusal("west", east, grid.folder) == "peer_not_trusted"
        assert refusal("south", east, grid.folder) == "routing_context_required"
        east.node.kubectl("delete gridsite west")
        grid.renew("south", "east")
        assert "ok" not in {
            request() for request in grid.requests("east", "west") + grid.requests("south", "west")
        }
        assert grid.sites["south"].status_of("west")["reason"] == "Revoked"
        assert "NotFound" in east.node.kubectl("get gridsite west", fails=True)


@pytest.mark.long
def test_the_first_site_returns_in_another_cluster(grid):
    grid.await_answers("east", "west")
    old_address = grid.sites["east"].address("grid-swim")
    path = grid.folder / "east/values.yaml"
    values = yaml.safe_load(path.read_text())
    values["gridNetwork"]["seeds"] = [f"{grid.sites['west'].address('grid-swim')}:7946"]
    path.write_text(yaml.safe_dump(values))
    grid.lives["east"].close()
    grid.install("east", "elsewhere")
    assert grid.sites["east"].address("grid-swim") != old_address
    grid.await_answers("east", "west")
    for watcher, other in permutations(grid.sites):
        eventually(partial(signed_with, grid.sites[watcher], other), bool)


def test_cert_manager_fills_the_secret_that_the_pods_mount(tmp_path):
    admin(tmp_path, "init east --cert-manager --image example.test/praxis:1")
    objects = render(tmp_path, "east", {"gateways": {"consumer": True}})
    certificate = objects["Certificate", "site-tls"]["spec"]
    issuer = objects["Issuer", certificate["issuerRef"]["name"]]["spec"]
    assert (tmp_path / f"east/secrets/{issuer['ca']['secretName']}.yaml").exists()
    assert certificate["dnsNames"] == ["east.grid.internal"]
    for name in ("grid-operator", "provider", "edge", "consumer"):
        pod = objects["Deployment", name]["spec"]["template"]["spec"]
        sources = [
            source for volume in pod["volumes"] for source in volume.get("projected", {}).get("sources", ())
        ]
        assert certificate["secretName"] in [
            source["secret"]["name"] for source in sources if "secret" in source
        ]
        assert pod["containers"][0]["image"] == "example.test/praxis:1"


BUDGET = {"budgetPolicy": {"mode": "enforce", "tenants": [{"tenantId": "admin", "capUsd": 1}]}}


def test_a_sites_values_add_to_the_charts_own(tmp_path):
    admin(tmp_path, "init east")
    refs = [{"name": "edge", "maxAge": "1m"}, {"name": "edge", "namespace": "other"}]
    quota = {"filter": "quota", "prices": {"*": {"input": 1, "output": 1}}}
    values = {
        "global": {"omitUser": True},
        "gridNetwork": {"gatewayRefs": refs, **BUDGET},
        "edge": {"status": {"enabled": True}, "filters": [quota]},
    }
    objects = render(tmp_path, "east", values)
    own, other = objects["GridNetwork", "production"]["spec"]["gatewayRefs"]
    assert (own["maxAge"], own["consumerConfig"]["configMapName"]) == ("1m", "grid-topology-edge")
    assert (own["statusEndpoint"], other) == ("https://edge-status.grid-system:9902/status", refs[1])
    for name in ("grid-operator", "provider", "edge"):
        assert "runAsUser" not in objects["Deployment", name]["spec"]["template"]["spec"]["securityContext"]


def test_a_providers_prices_are_enough_for_a_budget(tmp_path):
    admin(tmp_path, "init east")
    provider = {
        "providerKind": "vllm",
        "backendKind": "local",
        "endpoint": "http://a",
        "models": [{"name": "m"}],
    }
    provider["spending"] = {"inputPrice": 1, "outputPrice": 1}
    objects = render(tmp_path, "east", {"gridNetwork": BUDGET, "inferenceProviders": {"m": provider}})
    assert objects["GridNetwork", "production"]["spec"]["budgetPolicy"]["mode"] == "enforce"


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"trust": {"revokedSite": ["west"]}}, "revokedSite"),
        ({"trust": {"caBundle": ""}}, "caBundle"),
        ({"gridSite": {"sovereignityZone": "eu"}}, "gridSite.sovereignityZone is not a field of GridSite"),
        (
            {"gridNetwork": {"gatewayRefs": [{"name": "edge", "egress": "Deny"}]}},
            r"gatewayRefs.0..egress is not",
        ),
        ({"gridNetwork": {"gatewayRefs": [{"name": "egde", "externalEgress": "Deny"}]}}, "correct its name"),
        (
            {"inferenceProviders": {"m": {"accessPolicy": {"siteSelector": {"matchExpressions": []}}}}},
            "inferenceProviders.m.accessPolicy.siteSelector.matchExpressions is not",
        ),
        ({"edge": {"site": "west"}}, "set edge.site"),
        ({"trust": {"revokedSites": ["West"]}}, "revokedSites"),
        ({"gridNetwork": BUDGET, "edge": {"status": {"enabled": False}}}, "needs edge.status.enabled"),
        ({"gridNetwork": BUDGET}, "quota filter with prices"),
        ({"provider": {"prometheusRule": {"enabled": True}}}, "count each request twice"),
    ],
)
def test_bad_values_are_refused(tmp_path, values, message):
    admin(tmp_path, "init east")
    with pytest.raises(ValueError, match=message):
        render(tmp_path, "east", values)


def test_the_operator_may_read_only_the_tokens_that_discovery_needs(tmp_path):
    admin(tmp_path, "init east")

    def with_token(secret, **fields):
        auth = {"strategy": "bearer_token", "secretRef": {"namespace": "grid-system", "name": secret}}
        return {
            "providerKind": "vllm",
            "backendKind": "local",
            "endpoint": "http://a",
            "auth": auth,
            **fields,
        }

    providers = {"typed": with_token("paid", models=[{"name": "m"}])}
    assert ("Role", "grid-operator-discovery") not in render(
        tmp_path, "east", {"inferenceProviders": providers}
    )
    providers["found"] = with_token("own", modelDiscovery={"openAiModels": {}})
    role = render(tmp_path, "east", {"inferenceProviders": providers})["Role", "grid-operator-discovery"]
    assert [(rule["resourceNames"], rule["verbs"]) for rule in role["rules"]] == [(["own"], ["get"])]

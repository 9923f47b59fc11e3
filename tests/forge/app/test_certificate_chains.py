"""Intermediate CAs, authorities in Secrets and names from templates, with real keys in fake clusters."""

import ssl
from base64 import b64decode
from contextlib import suppress
from dataclasses import replace

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from forge.errors import UsageError
from forge.host.key_material import DiskMaterial
from forge.plan.values import Key
from tests.forge.kit.fake_adapters import FakeAdapters, FakeClusterLab
from tests.forge.kit.fake_host import Machine
from tests.forge.kit.fake_lab import HEAD
from tests.forge.spec.reading import told

pytestmark = pytest.mark.slow


class DiskAdapters(FakeAdapters):
    @property
    def material(self):
        return DiskMaterial(self._lab.state_dir)


class Lab(FakeClusterLab):
    def adapters(self, lab, runtime, owner):
        return DiskAdapters(lab, self.fleet, self.apis)

    def apply(self, *arguments, **keywords):
        self.write(HEAD + spec(*arguments, **keywords))
        _, outcome = self.up()
        assert outcome.is_complete, outcome.failed
        assert self.up()[0].is_empty

    def data(self, kind, name):
        kube = self.adapters(self.lab, "", None).kube("east")
        found = kube.get("v1", kind, "default", name)["data"]
        return {key: b64decode(value) for key, value in found.items()} if kind == "Secret" else found

    def file(self, name):
        return self.lab.state_dir / "runtime/certs" / name


def spec(authorities, leaves="", steps=""):
    stacks = f"  stacks: {{s: {{steps: [{steps}]}}}}\n" if steps else ""
    return (
        "  network: {loadBalancer: {type: none}}\n"
        f"  clusters: [{{name: east, stacks: [{'s' if steps else ''}]}}, {{name: west}}]\n"
        f"  certificates: {{authorities: [{authorities}], leaves: [{leaves}]}}\n{stacks}"
    )


def leaf(authority, sans="dns: [web.test]"):
    return f"{{name: web, authority: {authority}, sans: {{{sans}}}, secrets: [{{cluster: east, name: web}}]}}"


def names(pem):
    return [one.subject.rfc4514_string()[3:] for one in x509.load_pem_x509_certificates(pem)]


def handshake(lab, trusted, host="web.test"):
    """Raises ssl.SSLError unless a strict client that trusts only this PEM accepts the leaf."""
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    server.load_cert_chain(lab.file("web/tls.crt"), lab.file("web/tls.key"))
    client.load_verify_locations(cadata=trusted.decode())
    client.verify_flags |= ssl.VERIFY_X509_STRICT
    one, other = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(one, other, server_hostname=host), server.wrap_bio(other, one, server_side=True)
    for end in ends:
        with suppress(ssl.SSLWantReadError):
            end.do_handshake()
    ends[0].do_handshake()


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "xdg"))
    return Lab(tmp_path / "lab", Machine())


ROOT, MIDDLE = "{name: root}", "{name: root}, {name: middle, parent: root}"


def test_a_client_that_trusts_the_root_accepts_a_leaf_two_levels_down(lab):
    lab.apply("{name: low, parent: middle}, " + MIDDLE, leaf("low"))
    secret = lab.data("Secret", "web")
    assert (names(secret["tls.crt"]), names(secret["ca.crt"])) == (["web", "low", "middle"], ["root"])
    assert names(lab.file("low/ca.crt").read_bytes()) == ["low", "middle", "root"]
    handshake(lab, secret["ca.crt"])


def test_a_stored_root_keeps_its_key_and_leaves_when_it_gains_an_intermediate(lab):
    lab.apply(ROOT, leaf("root"))
    before = lab.data("Secret", "web")
    lab.apply(MIDDLE, leaf("root"))
    after = lab.data("Secret", "web")
    assert [name for name in before if before[name] != after[name]] == ["ca.crt"]
    handshake(lab, before["ca.crt"])
    lab.apply(MIDDLE, leaf("middle"))
    handshake(lab, after["ca.crt"])
    with pytest.raises(ssl.SSLError, match="path length"):
        handshake(lab, before["ca.crt"])


@pytest.mark.parametrize("root", ["lifetime: 30d", "commonName: other"])
def test_a_changed_root_reaches_the_chains_below_and_keeps_the_leaf(lab, root):
    lab.apply(MIDDLE, leaf("middle"))
    before = lab.data("Secret", "web")
    lab.write(HEAD + spec(MIDDLE.replace("name: root", f"name: root, {root}"), leaf("middle")))
    assert lab.up_deleting()[1].is_complete
    after = lab.data("Secret", "web")
    assert [name for name in before if before[name] == after[name]] == ["tls.key"]
    handshake(lab, after["ca.crt"])


def test_a_renewed_root_reaches_the_secrets_of_its_own_leaves(lab):
    lab.apply(ROOT, leaf("root"))
    lab.apply("{name: root, lifetime: 999d}", leaf("root"))
    assert lab.data("Secret", "web")["ca.crt"] == lab.file("root/ca.crt").read_bytes()


def test_a_secret_that_an_interrupted_run_left_stale_is_updated(lab):
    lab.apply(ROOT, leaf("root"))
    lab.write(HEAD + spec(MIDDLE, leaf("root", "dns: [new.test]")))
    lab.up(replace(lab.request, only=(Key("certificate", "web"),)))
    lab.apply(MIDDLE, leaf("root", "dns: [new.test]"))
    assert lab.data("Secret", "web")["tls.crt"] == lab.file("web/tls.crt").read_bytes()


def test_an_authority_goes_into_a_secret_in_either_format(lab):
    text = "{name: root}, {name: middle, parent: root, secrets: [{cluster: east, name: ca, format: %s}]}"
    lab.apply(text % "tls")
    tls = lab.data("Secret", "ca")
    assert (names(tls["tls.crt"]), names(tls["ca.crt"])) == (["middle"], ["root"])
    key = load_pem_private_key(tls["tls.key"], None)
    assert key.public_key() == x509.load_pem_x509_certificate(tls["tls.crt"]).public_key()
    lab.apply(text % "istio")
    assert lab.data("Secret", "ca") == {
        "ca-cert.pem": tls["tls.crt"],
        "ca-key.pem": tls["tls.key"],
        "cert-chain.pem": tls["tls.crt"] + tls["ca.crt"],
        "root-cert.pem": tls["ca.crt"],
    }


def test_a_certificates_secret_takes_labels(lab):
    text = "{name: root, secrets: [{cluster: east, name: ca%s}]}"
    lab.apply(text % "")
    lab.apply(text % ", labels: {team: a}, annotations: {note: b}")
    found = lab.adapters(lab.lab, "", None).kube("east").get("v1", "Secret", "default", "ca")["metadata"]
    assert (found["labels"]["team"], found["annotations"]["note"]) == ("a", "b")


def configmap(name, value):
    return f'{{type: configmap, name: {name}, namespace: default, data: {{v: "{value}"}}}}'


def capture(resource, path):
    fields = "namespace: default, key: ip, timeout: 1s, interval: 10ms"
    return f'{{type: capture, resource: {resource}, jsonpath: "{{{path}}}", {fields}}}'


CAPTURE = capture("configmap/found", ".data.v")
LATE = leaf("root", 'ip: ["{{ captures.east.ip }}", "{{ clusters.west.apiAddress }}"]')


def test_a_leaf_names_a_captured_address_and_follows_it(lab):
    for address in ("10.1.2.3", "10.4.5.6"):
        lab.apply(ROOT, LATE, f"{configmap('found', address)}, {CAPTURE}, {configmap('later', 'x')}")
        secret = lab.data("Secret", "web")
        assert secret["tls.crt"] == lab.file("web/tls.crt").read_bytes()
        handshake(lab, secret["ca.crt"], address)
        handshake(
            lab, secret["ca.crt"], lab.adapters(lab.lab, "", None).clusters.addresses("west").api_address
        )


def test_steps_after_the_capture_wait_for_the_secret(lab):
    lab.write(
        HEAD + spec(ROOT, LATE, f"{configmap('found', 'no address')}, {CAPTURE}, {configmap('later', 'x')}")
    )
    _, outcome = lab.up()
    assert {str(key): error.code for key, error in outcome.failed.items()} == {"certificate/web": "FG0775"}
    assert "step/east/s/03-configmap" in map(str, outcome.skipped)


def test_a_leaf_that_its_own_capture_waits_for_is_refused(lab):
    with pytest.raises(UsageError, match="FG0823"):
        lab.apply(ROOT, LATE, f"{configmap('found', '{{ certificates.web.sha256 }}')}, {CAPTURE}")
    assert lab.inventory() == set()


def test_a_template_file_waits_for_and_follows_clusters_and_authorities(lab):
    lab.write("")
    (lab.folder / "m.yaml").write_text(
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: m, namespace: default}, data: "
        '{ca: "{{ authorities.root.base64 }}", node: "{{ clusters.west.nodeAddresses.0 }}"}}'
    )
    for lifetime in ("9d", "99d"):
        lab.fleet.clusters.pop("forge-west", None)
        lab.apply(f"{{name: root, lifetime: {lifetime}}}", steps="{type: template-manifest, path: m.yaml}")
        found, west = lab.data("ConfigMap", "m"), lab.adapters(lab.lab, "", None).clusters.addresses("west")
        assert b64decode(found["ca"]) == lab.file("root/ca.crt").read_bytes()
        assert found["node"] == west.node_addresses[0]


@pytest.mark.parametrize(
    ("text", "code"),
    [
        (spec("{name: a, parent: b}"), "FG0121"),
        (spec("{name: a, parent: b}, {name: b, parent: a}"), "FG0183"),
        (spec("{name: a, secrets: [{cluster: north, name: a}]}"), "FG0121"),
        (spec(ROOT, LATE), "FG0132"),
        (spec(ROOT, leaf("root", 'dns: ["{{ certificates.web.sha256 }}"]')), "FG0131"),
        (spec(ROOT, leaf("root", 'dns: ["{{ open"]')), "FG0130"),
        (spec(ROOT, steps=configmap("a", "{{ clusters.west.nodeAddresses.1 }}")), "FG0131"),
    ],
    ids=["no parent", "cycle", "no cluster", "no capture", "its own hash", "syntax", "no such node"],
)
def test_validation(text, code):
    assert [line[:6] for line in told(text)] == [code]

"""grid-admin on two machines that exchange only public files."""

import base64
import codecs
import json
import shutil
import ssl
import subprocess
from datetime import timedelta
from pathlib import Path

import pytest
import yaml
from cryptography import x509
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from grid.admin import certificates, commands
from grid.admin.folder import AdminError, GridFolder
from grid.admin.main import main
from grid.seal.chain import CaIdentity, trusted_until
from tests.kit.guides import blocks

pytestmark = pytest.mark.slow

HOME, AWAY = Path("home"), Path("away")
GOSSIP_KEY = HOME / "_ca/secrets/gossip.key"
NEW_KEY = codecs.BOM_UTF8 + bytes(29)


def admin(folder, command):
    return main([*command.split(), "--dir", str(folder)])


def send(source, target):
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("secrets"), dirs_exist_ok=True)


def files(folder=Path()):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def secret(site, name):
    data = yaml.safe_load((site / "secrets" / f"{name}.yaml").read_text())["data"]
    return {key: base64.b64decode(value) for key, value in data.items()}


def edit_trust(**changes):
    values = yaml.safe_load((HOME / "grid.yaml").read_text())
    values["trust"] |= changes
    (HOME / "grid.yaml").write_text(yaml.safe_dump(values))


def is_trusted(chain, name, ca=1):
    identity = CaIdentity((HOME / f"_ca/ca-{ca}.crt").read_text(), f"{name}.grid.internal")
    return trusted_until(chain, identity) > 0


@pytest.fixture(autouse=True)
def invited(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert admin(HOME, "init east --model org/Demo=http://sim:8000") == admin(AWAY, "request west") == 0
    send(AWAY, HOME)
    assert admin(HOME, "invite west --seed east.example:7946") == 0
    send(HOME, AWAY)


def test_a_site_joins_and_no_secret_reaches_git_or_the_output(capsys):
    assert admin(AWAY, "join west --region y") == 0
    assert is_trusted(secret(AWAY / "west", "site-tls")["tls.crt"], "west")
    gossip_key = secret(AWAY / "west", "grid-swim-key")["key"]
    assert gossip_key == secret(HOME / "east", "grid-swim-key")["key"]
    values = (AWAY / "west/values.yaml").read_text()
    assert yaml.safe_load(values)["gridNetwork"] == {"seeds": ["east.example:7946"]}
    assert 'region: "y"' in values, "Helm reads a plain y as true"

    subprocess.run(["git", "init", "-q"], check=True)
    listed = subprocess.check_output(["git", "ls-files", "--others", "--exclude-standard"], text=True).split()
    public = b"".join(Path(name).read_bytes() for name in listed) + capsys.readouterr().out.encode()
    api_key = (AWAY / "west/secrets/api-key.header").read_bytes().split()[-1]
    assert not any(text in public for text in (b"PRIVATE", gossip_key, base64.b64encode(gossip_key), api_key))
    private = {*files(HOME), *files(AWAY)} - set(map(Path, listed))
    assert {(path.parent.name, path.stat().st_mode & 0o777) for path in private} == {("secrets", 0o600)}


def test_running_again_changes_nothing_and_restores_what_is_missing(capsys):
    admin(AWAY, "join west")
    before = files()
    (AWAY / "west/secrets/public-tls.yaml").unlink()
    assert admin(HOME, "init east --region other") == admin(HOME, "invite west") == 0
    assert admin(AWAY, "request west") == admin(AWAY, "join west") == 0
    assert files() == before
    assert "east/values.yaml differs" in capsys.readouterr().out


def accepts(chain, key):
    """Whether OpenSSL, as a provider gateway's listener, accepts a client's certificate."""
    server, client = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    east = secret(HOME / "east", "site-tls")
    for context, pair in ((server, east["tls.crt"] + east["tls.key"]), (client, chain + key)):
        Path("pair.pem").write_bytes(pair)
        context.load_cert_chain("pair.pem")
        context.load_verify_locations(HOME / "_ca/ca-1.crt")
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_STRICT
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = client.wrap_bio(down, up, server_hostname="east.grid.internal"), server.wrap_bio(up, down, True)
    for end in ends * 2:
        try:
            end.do_handshake()
        except ssl.SSLWantReadError:
            continue
        except ssl.SSLCertVerificationError:
            return False
    return bool(ends[1].getpeercert())


@pytest.mark.parametrize("name", ["west", "east", "*", "northwest"])
def test_the_ca_that_cert_manager_gets_issues_only_its_own_site(name):
    assert admin(AWAY, "join west --cert-manager") == 0
    assert not (AWAY / "west/secrets/site-tls.yaml").exists()
    ca, key = secret(AWAY / "west", "site-ca"), certificates.new_key()
    issuer = x509.load_pem_x509_certificate(ca["tls.crt"]), load_pem_private_key(ca["tls.key"], None)
    leaf = certificates.leaf(key, f"{name}.grid.internal", issuer, issuer[0].not_valid_before_utc)
    chain = certificates.pem(leaf) + ca["tls.crt"]
    assert is_trusted(chain, name) is accepts(chain, certificates.pem(key)) is (name == "west")


def test_renewal_makes_a_new_key_and_follows_the_ca_only_once_it_is_trusted(capsys):
    admin(AWAY, "join west")
    before = secret(AWAY / "west", "site-tls")
    assert admin(HOME, "new-ca") == admin(HOME, "new-ca") == admin(HOME, "invite west") == 0
    assert sorted(path.name for path in HOME.rglob("*-[23].*")) == ["ca-2.crt", "ca-2.key"]
    assert "CA 2 signs nothing yet" in capsys.readouterr().err
    edit_trust(caBundle=(HOME / "_ca/ca-1.crt").read_text() + (HOME / "_ca/ca-2.crt").read_text())
    assert (admin(HOME, "renew east"), admin(HOME, "new-ca")) == (0, 1)
    assert "east stays under the old CA" in capsys.readouterr().err
    assert admin(HOME, "invite west") == 0
    assert "next: invite east too" in capsys.readouterr().out
    assert json.loads((HOME / "west/invitation-2.json").read_text())["seeds"] == ["east.example:7946"]
    assert admin(HOME, "invite east") == 0
    assert "then remove the old CA" in capsys.readouterr().out
    send(HOME, AWAY)
    assert admin(AWAY, "renew west") == 0
    assert capsys.readouterr().err == ""
    after = secret(AWAY / "west", "site-tls")
    assert after["tls.key"] != before["tls.key"]
    assert [is_trusted(after["tls.crt"], "west", ca) for ca in (1, 2)] == [False, True]
    old_leaf = x509.load_pem_x509_certificate(before["tls.crt"])
    new_site_ca = x509.load_pem_x509_certificates(after["tls.crt"])[1]
    assert not is_trusted(certificates.pem(old_leaf) + certificates.pem(new_site_ca), "west", 2)


def test_renewal_changes_only_the_certificate_and_says_that_the_old_key_stays_valid(capsys):
    git("init")
    path = HOME / "east/secrets/site-tls.yaml"
    document = yaml.safe_load(path.read_text())
    document["metadata"]["namespace"] = "other"
    document["data"]["note"] = "aGk="
    path.write_text(yaml.safe_dump(document))
    before = files()
    capsys.readouterr()
    assert admin(HOME, "renew east") == 0
    assert [name for name, data in files().items() if before.get(name) != data] == [path]
    renewed = yaml.safe_load(path.read_text())
    assert (renewed["metadata"], renewed["data"]["note"]) == (document["metadata"], "aGk=")
    output = capsys.readouterr()
    assert f"kubectl apply --server-side -f {path}`" in output.out
    assert "the replaced key stays valid until" in output.err


def test_the_guides_renewal_applies_only_the_certificate():
    (renewal,) = (
        block for block in blocks("docs/guides/grid/install-grid.md", "sh") if "grid-admin renew" in block
    )
    assert [word for word in renewal.split() if "secrets" in word] == ["sites/west/secrets/site-tls.yaml"]


def test_join_notices_secrets_that_are_older_than_the_invitation(capsys):
    (HOME / "_ca/secrets/affinity.key").write_bytes(NEW_KEY)
    assert admin(HOME, "invite east --region eu") == admin(HOME, "join east") == 0
    warnings = capsys.readouterr().err
    assert "edge-keys.yaml has another affinity key" in warnings
    assert "site-tls.yaml has expired or is older than the invitation" in warnings


@pytest.mark.parametrize(
    "command",
    [
        lambda folder, now: commands.renew(folder, "east", now),
        lambda folder, now: commands.invite(folder, "west", commands.InviteOptions(), now),
    ],
    ids=["renew", "invite"],
)
def test_a_ca_that_expires_is_announced_then_refused_and_can_be_replaced(command):
    warnings = []
    folder = GridFolder(HOME, lambda _: None, warnings.append)
    end = x509.load_pem_x509_certificate((HOME / "_ca/ca-1.crt").read_bytes()).not_valid_after_utc
    command(folder, end - timedelta(days=60))
    assert f"the grid's CA expires on {end:%Y-%m-%d}" in warnings[0]
    later = end + timedelta(days=1)
    with pytest.raises(AdminError, match="the grid's CA expired on"):
        command(folder, later)
    commands.new_ca(folder, later)
    edit_trust(caBundle=(HOME / "_ca/ca-2.crt").read_text())
    commands.invite(folder, "east", commands.InviteOptions(), later)
    command(folder, later)


def replace_gossip_key():
    GOSSIP_KEY.write_bytes(NEW_KEY)
    assert admin(HOME, "invite east") == 0
    send(HOME, AWAY)


def test_a_site_that_joins_after_a_rotation_gets_the_current_affinity_key():
    (HOME / "_ca/secrets/affinity.key").write_bytes(NEW_KEY)
    for command in ("invite east", "rotate-gossip east --step add", "rotate-gossip east --step switch"):
        assert admin(HOME, command) == 0
    assert admin(HOME, "invite west") == 0
    send(HOME, AWAY)
    assert admin(AWAY, "join west") == 0
    assert secret(AWAY / "west", "edge-keys")["affinity-key"] == NEW_KEY.hex().encode()


def test_a_new_gossip_key_reaches_old_and_new_sites(capsys):
    old = GOSSIP_KEY.read_bytes()
    replace_gossip_key()
    assert admin(HOME, "join east") == 0
    assert "east still has an older gossip key" in capsys.readouterr().err
    for step, expected in (
        ("add", {"key": old, "previous": NEW_KEY}),
        ("switch", {"key": NEW_KEY, "previous": old}),
        ("finish", {"key": NEW_KEY}),
    ):
        for _ in range(2):
            assert admin(HOME, f"rotate-gossip east --step {step}") == 0
            assert secret(HOME / "east", "grid-swim-key") == expected
    assert admin(HOME, "invite west") == 0
    send(HOME, AWAY)
    assert admin(AWAY, "join west") == 0
    assert secret(AWAY / "west", "grid-swim-key") == {"key": NEW_KEY}
    assert len({secret(site, "edge-keys")["affinity-key"] for site in (HOME / "east", AWAY / "west")}) == 1


def test_an_invitation_without_a_seed_warns_until_it_gets_one(capsys):
    assert admin(HOME, "request south") == admin(HOME, "invite south") == 0
    assert "south has no seed" in capsys.readouterr().err
    assert admin(HOME, "invite south --seed a:1") == admin(HOME, "join south") == 0
    assert "a:1" in (HOME / "south/values.yaml").read_text()
    assert capsys.readouterr().err == ""


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_from_windows(encoding):
    for path in (AWAY / "grid.yaml", AWAY / "west/invitation-1.json", AWAY / "_ca/shared-keys.id"):
        path.write_text(path.read_text(), encoding, newline="\r\n")
    assert admin(AWAY, "join west") == 0


def test_no_grid_folder_is_created_inside_another(monkeypatch, capsys):
    monkeypatch.chdir(HOME / "east")
    assert main(["request", "south"]) == 1
    assert "pass --dir" in capsys.readouterr().err


def append_unindented():
    ca = (HOME / "_ca/ca-1.crt").read_text()
    (HOME / "grid.yaml").write_text(f"trust:\n  caBundle: |\n    first\n{ca}")


def another_key_for_west():
    admin("third", "request west")
    send("third", HOME)


def alter_seeds():
    path = AWAY / "west/invitation-1.json"
    path.write_text(json.dumps(json.loads(path.read_text()) | {"seeds": ["other.example:1"]}))


def git(*argv):
    subprocess.run(["git", *map(str, argv)], check=True, capture_output=True)


def encrypt(name):
    def prepare():
        path = HOME / f"east/secrets/{name}.yaml"
        document = yaml.safe_load(path.read_text())
        document["data"] = dict.fromkeys(document["data"], "ENC[AES256_GCM,data:abc,type:str]")
        path.write_text(yaml.safe_dump(document | {"sops": {"version": "3.9.0"}}))

    return prepare


def track(name, *, delete=False):
    def prepare():
        git("init")
        git("add", "--force", HOME / "east/secrets" / name)
        if delete:
            (HOME / "east/secrets" / name).unlink()

    return prepare


def track_the_gossip_key():
    replace_gossip_key()
    track("grid-swim-key.yaml")()


def stop_ignoring():
    git("init")
    (HOME / "east/secrets/.gitignore").write_text("*.key\n")


def restore_old_gossip_key():
    old = GOSSIP_KEY.read_bytes()
    replace_gossip_key()
    GOSSIP_KEY.write_bytes(old)


def restore_old_grid_values():
    old = (HOME / "grid.yaml").read_text()
    admin(HOME, "new-ca")
    edit_trust(caBundle=(HOME / "_ca/ca-1.crt").read_text() + (HOME / "_ca/ca-2.crt").read_text())
    admin(HOME, "invite east")
    (HOME / "grid.yaml").write_text(old)


def copy(source, target):
    return lambda: shutil.copy(source, target)


@pytest.mark.parametrize(
    ("prepare", "folder", "command", "message"),
    [
        (another_key_for_west, HOME, "invite west", "another key"),
        (lambda: edit_trust(revokedSites=["west"]), HOME, "invite west", "revoked"),
        (lambda: edit_trust(caBundle="text"), HOME, "invite west", "grid.yaml is not valid"),
        (copy(HOME / "west/request.pem", HOME / "east"), HOME, "invite east", "another site"),
        (
            copy(HOME / "east/secrets/site-ca.key", HOME / "_ca/secrets/ca-1.key"),
            HOME,
            "invite west",
            "CA's key",
        ),
        (copy(HOME / "east/invitation-1.json", AWAY / "west"), AWAY, "join west", "another site or key"),
        (
            copy(HOME / "_ca/secrets/ca-1.key", AWAY / "west/invitation-1.json"),
            AWAY,
            "join west",
            "not valid",
        ),
        (alter_seeds, AWAY, "join west", "altered"),
        (lambda: edit_trust(revokedSites=["West.grid.internal"]), HOME, "invite west", "revoked"),
        (lambda: edit_trust(revokedSites=["west, south"]), HOME, "invite west", "revokedSites[0]"),
        (lambda: edit_trust(revokedSites=["east"]), HOME, "renew east", "revoked"),
        (lambda: GOSSIP_KEY.write_text("ab" * 32), HOME, "invite west", "32 raw bytes"),
        (replace_gossip_key, AWAY, "join west", "grid-admin invite west"),
        (replace_gossip_key, HOME, "rotate-gossip east --step finish", "--step add at every site"),
        (None, HOME, "rotate-gossip east --step add", "already has the key"),
        (append_unindented, HOME, "invite west", "grid.yaml:4 is not valid YAML"),
        (None, HOME, "join east --cert-manager", "certManager.enabled: true"),
        (encrypt("site-tls"), HOME, "renew east", "decrypt it"),
        (track("site-tls.yaml"), HOME, "renew east", "git would commit"),
        (track("site-tls.yaml", delete=True), HOME, "join east", "git would commit"),
        (track_the_gossip_key, HOME, "rotate-gossip east --step add", "git would commit"),
        (stop_ignoring, HOME, "renew east", "git would commit"),
        (restore_old_gossip_key, HOME, "invite west", "gossip.key is older than the grid"),
        (restore_old_grid_values, HOME, "invite west", "grid.yaml is older than"),
        (None, HOME, "invite south", "grid-admin request south"),
        (None, HOME, "init south", "already has a grid"),
        (None, HOME, "join west", "where the site's request was made"),
        (None, HOME, "request west", "where the site's request was made"),
        (None, AWAY, "init east", "where the grid was created"),
        (None, AWAY, "invite west", "where the grid was created"),
        (None, AWAY, "renew west", "grid-admin join west"),
    ],
)
def test_a_refusal_says_why_and_writes_nothing(prepare, folder, command, message, capsys):
    if prepare:
        prepare()
    before = files()
    assert admin(folder, command) == 1
    assert message in capsys.readouterr().err
    assert files() == before


@pytest.mark.parametrize(
    "command",
    [
        "request ../up",
        "request a.b",
        "invite west --label team",
        "invite west --label grid.praxis-proxy.io/auto-discovered=false",
        "invite west --seed :7946",
        "join west --model a=http://u:p@b",
        "init a --hostname é",
    ],
)
def test_invalid_flags(command):
    with pytest.raises(SystemExit, match="2"):
        admin(HOME, command)

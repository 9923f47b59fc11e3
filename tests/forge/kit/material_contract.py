"""Contract tests for real and fake certificate and secret adapters.

Subclass MaterialContract and provide this fixture:

    desk   a MaterialHarness, which reopens the adapter on each call as commands do, and can advance
           the clock and corrupt files
"""

from dataclasses import replace
from typing import Protocol

import pytest

from forge.errors import NotOurs, OperationFailed
from forge.plan.interfaces.key_material import KeyMaterial
from forge.plan.resources import AuthorityResource, LeafResource, SecretResource
from forge.plan.values import Key, Observed, Owner, Phase
from forge.render.details import detail_text

DAY = 86400.0
CA = Key("authority", "ca")
WEB = Key("certificate", "web")
API = Key("certificate", "api")
TOKEN = Key("secret", "token")
F, G = "f" * 32, "e" * 32


class MaterialHarness(Protocol):
    """One environment's certificates and secrets, at the paths that its resources specify."""

    owner: Owner

    def open(self) -> KeyMaterial:
        """Open the adapter as a new command would."""
        ...

    def authority(self, name: str = "ca") -> AuthorityResource:
        """Build a CA resource valid for 3650 days."""
        ...

    def leaf(self, name: str = "web", authority: str = "ca") -> LeafResource:
        """Build a 90-day certificate resource for `<name>.test`, in its own folder."""
        ...

    def secret(self, name: str = "token", bytes: int = 32, encoding: str = "hex") -> SecretResource:  # noqa: A002 - the file's word
        ...

    def later(self, seconds: float) -> None:
        """Moves the clock."""
        ...

    def lose(self, key: Key) -> None:
        """Delete the user-visible part: a leaf's folder, a CA's ca.crt or a secret's value."""
        ...

    def spoil(self, key: Key) -> None:
        """Corrupt one of the resource's files."""
        ...

    def lose_key(self, authority: str) -> None:
        """Delete only the CA's private key."""
        ...

    def occupy(self, leaf: LeafResource) -> None:
        """Put a user-owned tls.crt in the leaf's folder."""
        ...

    def put_secret(self, name: str, value: bytes) -> None:
        """A user writes a secret's value."""
        ...


class MaterialContract:
    """Contract tests. Each starts with no certificates or secrets."""

    def both(self, desk: MaterialHarness) -> tuple[str, str]:
        """Create the CA and the leaf; return their hashes."""
        authority = desk.open().make_authority(desk.authority(), F)
        return authority, desk.open().make_leaf(desk.leaf(), F)

    def see(self, desk: MaterialHarness, key: Key) -> Observed | None:
        return desk.open().observe(desk.owner, [key]).get(key)

    def test_a_new_store_is_empty(self, desk: MaterialHarness) -> None:
        material = desk.open()
        assert material.observe(desk.owner, [CA, WEB, TOKEN]) == {}
        assert material.fingerprints() == ({}, {}, {})

    def test_created_material_is_observed_with_its_hash(self, desk: MaterialHarness) -> None:
        authority, leaf = self.both(desk)
        token = desk.open().make_secret(desk.secret(), F)
        seen = desk.open().observe(desk.owner, [CA, WEB, TOKEN])
        assert {k: (o.id, o.phase, o.fingerprint, o.owner) for k, o in seen.items()} == {
            CA: (authority, Phase.PRESENT, F, desk.owner),
            WEB: (leaf, Phase.PRESENT, F, desk.owner),
            TOKEN: (token, Phase.PRESENT, F, desk.owner),
        }
        assert desk.open().fingerprints() == ({"web": leaf}, {}, {"token": token})

    def test_only_requested_material_is_observed(self, desk: MaterialHarness) -> None:
        self.both(desk)
        assert set(desk.open().observe(desk.owner, [WEB, TOKEN])) == {WEB}

    def test_an_authority_made_again_is_the_same(self, desk: MaterialHarness) -> None:
        authority, leaf = self.both(desk)
        assert desk.open().make_authority(desk.authority(), F) == authority
        assert desk.open().make_leaf(desk.leaf(), F) == leaf

    def test_a_leaf_without_its_authority_is_refused(self, desk: MaterialHarness) -> None:
        with pytest.raises(OperationFailed) as raised:
            desk.open().make_leaf(desk.leaf(), F)
        assert raised.value.code == "FG0773"

    def test_only_the_changed_leaf_is_reissued(self, desk: MaterialHarness) -> None:
        authority, leaf = self.both(desk)
        other = desk.open().make_leaf(desk.leaf("api"), F)
        changed = replace(desk.leaf(), dns=("web.test", "www.test"))
        again = desk.open().make_leaf(changed, G)
        assert again != leaf
        assert desk.open().fingerprints() == ({"web": again, "api": other}, {"web": leaf}, {})
        assert {k: o.id for k, o in desk.open().observe(desk.owner, [CA, WEB, API]).items()} == {
            CA: authority,
            WEB: again,
            API: other,
        }

    def test_the_files_of_a_leaf_are_consistent(self, desk: MaterialHarness) -> None:
        self.both(desk)
        certificate, key, ca = desk.open().read_leaf("web")
        desk.open().make_leaf(desk.leaf(), G)
        other_certificate, other_key, other_ca = desk.open().read_leaf("web")
        assert certificate != other_certificate
        assert key != other_key
        assert ca == other_ca

    @pytest.mark.parametrize("mishap", ["lose", "spoil"])
    def test_a_damaged_leaf_is_detected_and_reissued(self, desk: MaterialHarness, mishap: str) -> None:
        authority, leaf = self.both(desk)
        getattr(desk, mishap)(WEB)
        seen = self.see(desk, WEB)
        assert seen is None or (seen.phase is Phase.BROKEN and detail_text(seen.detail))
        again = desk.open().make_leaf(desk.leaf(), F)
        assert again != leaf
        assert desk.open().fingerprints() == ({"web": again}, {"web": leaf}, {})
        whole = self.see(desk, WEB)
        assert whole is not None
        assert (whole.phase, whole.id) == (Phase.PRESENT, again)
        assert desk.open().make_authority(desk.authority(), F) == authority

    @pytest.mark.parametrize("mishap", ["lose", "spoil"])
    def test_a_missing_ca_certificate_is_restored(self, desk: MaterialHarness, mishap: str) -> None:
        authority, leaf = self.both(desk)
        getattr(desk, mishap)(CA)
        seen = self.see(desk, CA)
        assert seen is not None
        assert seen.phase is Phase.BROKEN
        assert desk.open().make_authority(desk.authority(), F) == authority
        assert desk.open().make_leaf(desk.leaf(), F) == leaf
        whole = self.see(desk, CA)
        assert whole is not None
        assert whole.phase is Phase.PRESENT

    def test_a_lost_ca_key_is_an_error_while_leaves_exist(self, desk: MaterialHarness) -> None:
        _, leaf = self.both(desk)
        desk.lose_key("ca")
        seen = self.see(desk, CA)
        assert seen is not None
        assert seen.phase is Phase.BROKEN
        assert "key" in detail_text(seen.detail)
        with pytest.raises(OperationFailed) as raised:
            desk.open().make_authority(desk.authority(), F)
        assert raised.value.code == "FG0771"
        assert raised.value.hint
        assert desk.open().fingerprints()[0] == {"web": leaf}

    def test_a_lost_ca_key_without_leaves_is_regenerated(self, desk: MaterialHarness) -> None:
        authority = desk.open().make_authority(desk.authority(), F)
        desk.lose_key("ca")
        assert desk.open().make_authority(desk.authority(), F) != authority

    def test_a_new_lifetime_keeps_the_authority_key_and_its_leaves(self, desk: MaterialHarness) -> None:
        authority, leaf = self.both(desk)
        longer = replace(desk.authority(), lifetime_s=7300 * DAY)
        renewed = desk.open().make_authority(longer, G)
        assert renewed != authority
        assert desk.open().make_leaf(desk.leaf(), F) == leaf
        assert desk.open().fingerprints()[1] == {}

    def test_a_leaf_is_outdated_until_updated_from_its_ca(self, desk: MaterialHarness) -> None:
        self.both(desk)
        desk.open().make_authority(replace(desk.authority(), lifetime_s=7300 * DAY), G)
        seen = self.see(desk, WEB)
        assert seen is not None
        assert seen.phase is Phase.BROKEN
        desk.open().make_leaf(desk.leaf(), F)
        followed = self.see(desk, WEB)
        assert followed is not None
        assert followed.phase is Phase.PRESENT

    def test_a_new_subject_is_a_new_authority_and_new_leaves(self, desk: MaterialHarness) -> None:
        authority, leaf = self.both(desk)
        renamed = desk.open().make_authority(replace(desk.authority(), common_name="another"), G)
        assert renamed != authority
        seen = self.see(desk, WEB)
        assert seen is not None
        assert seen.phase is Phase.BROKEN
        assert desk.open().make_leaf(desk.leaf(), F) != leaf

    def test_a_leaf_is_renewed_when_a_third_of_its_life_is_left(self, desk: MaterialHarness) -> None:
        authority, leaf = self.both(desk)
        desk.later(59 * DAY)
        early = self.see(desk, WEB)
        assert early is not None
        assert early.phase is Phase.PRESENT
        assert desk.open().make_leaf(desk.leaf(), F) == leaf
        desk.later(2 * DAY)
        late = self.see(desk, WEB)
        assert late is not None
        assert late.phase is Phase.BROKEN
        assert detail_text(late.detail)
        again = desk.open().make_leaf(desk.leaf(), F)
        assert again != leaf
        assert desk.open().fingerprints() == ({"web": again}, {"web": leaf}, {})
        assert desk.open().make_authority(desk.authority(), F) == authority

    def test_files_of_a_user_are_not_written_over(self, desk: MaterialHarness) -> None:
        desk.open().make_authority(desk.authority(), F)
        desk.occupy(desk.leaf())
        with pytest.raises(NotOurs) as raised:
            desk.open().make_leaf(desk.leaf(), F)
        assert raised.value.code == "FG0772"
        assert self.see(desk, WEB) is None

    def test_a_secret_is_made_once(self, desk: MaterialHarness) -> None:
        first = desk.open().make_secret(desk.secret(), F)
        value = desk.open().read_secret("token")
        assert desk.open().make_secret(desk.secret(), F) == first
        assert desk.open().read_secret("token") == value

    def test_a_secret_is_regenerated_when_its_format_changes(self, desk: MaterialHarness) -> None:
        first = desk.open().make_secret(desk.secret(bytes=32), F)
        assert desk.open().make_secret(desk.secret(bytes=8), G) != first
        assert len(desk.open().read_secret("token")) == 16

    def test_a_lost_secret_is_regenerated(self, desk: MaterialHarness) -> None:
        first = desk.open().make_secret(desk.secret(), F)
        desk.lose(TOKEN)
        seen = self.see(desk, TOKEN)
        assert seen is None or (seen.phase is Phase.BROKEN and detail_text(seen.detail))
        assert desk.open().make_secret(desk.secret(), F) != first

    def test_a_user_supplied_secret_is_adopted_and_kept(self, desk: MaterialHarness) -> None:
        desk.put_secret("token", b"mine")
        assert self.see(desk, TOKEN) is None
        desk.open().make_secret(desk.secret(), F)
        assert desk.open().read_secret("token") == b"mine"
        desk.open().make_secret(desk.secret(bytes=8), G)
        desk.open().remove(TOKEN)
        assert self.see(desk, TOKEN) is None
        desk.open().make_secret(desk.secret(), F)
        assert desk.open().read_secret("token") == b"mine"

    def test_a_value_that_a_user_changed_is_noticed_and_taken(self, desk: MaterialHarness) -> None:
        desk.open().make_secret(desk.secret(), F)
        desk.put_secret("token", b"mine")
        seen = self.see(desk, TOKEN)
        assert seen is not None
        assert seen.phase is Phase.BROKEN
        taken = desk.open().make_secret(desk.secret(), F)
        assert desk.open().read_secret("token") == b"mine"
        assert desk.open().fingerprints()[2] == {"token": taken}
        whole = self.see(desk, TOKEN)
        assert whole is not None
        assert whole.phase is Phase.PRESENT

    def test_remove_deletes_and_is_idempotent(self, desk: MaterialHarness) -> None:
        self.both(desk)
        desk.open().make_secret(desk.secret(), F)
        for _ in range(2):
            for key in (WEB, CA, TOKEN):
                desk.open().remove(key)
        assert desk.open().observe(desk.owner, [CA, WEB, TOKEN]) == {}
        assert desk.open().fingerprints() == ({}, {}, {})

    def test_a_removed_leaf_leaves_its_authority(self, desk: MaterialHarness) -> None:
        authority, leaf = self.both(desk)
        desk.open().remove(WEB)
        assert desk.open().make_authority(desk.authority(), F) == authority
        assert desk.open().make_leaf(desk.leaf(), F) != leaf
        assert desk.open().fingerprints()[1] == {}

    def test_reading_missing_material_fails(self, desk: MaterialHarness) -> None:
        for read in (desk.open().read_leaf, desk.open().read_secret):
            with pytest.raises(OperationFailed) as raised:
                read("web")
            assert raised.value.code == "FG0774"

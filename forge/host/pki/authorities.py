"""Create, renew and remove certificate authorities.

    key         certificate                                result of `ensure`
    valid       valid and as desired                       both are kept
    valid       missing, damaged, expiring, new lifetime   the key is certified again; leaves stay valid
    valid       another parent, or other levels below it   the same
    lost        present, and leaves exist                  error FG0771
    lost        missing, or no leaves exist                a new authority
    any         different subject                          a new authority

The certificate next to the key distinguishes an accident (only the key is gone) from a reset (both are).
"""

from hashlib import sha256
from pathlib import Path

from forge import atomic
from forge.errors import OperationFailed
from forge.host.keystore import disk
from forge.host.keystore.layout import KeyStoreLayout, observation
from forge.host.keystore.records import AuthorityRecord
from forge.host.pki import signing
from forge.plan.certificates import renewal_reason
from forge.plan.resources import AuthorityResource
from forge.plan.values import Key, Observed, Owner

PUBLIC_NAME = "ca.crt"


class AuthorityStore:
    def __init__(self, layout: KeyStoreLayout) -> None:
        self._layout = layout

    def observe(self, owner: Owner, key: Key) -> Observed | None:
        record = self._layout.authorities.read(key.name)
        if record is None:
            files = (
                self._layout.authorities.path(key.name),
                self._key_path(key.name),
                self._certificate_path(key.name),
            )
            existing = any(file.exists() for file in files)
            return observation(owner, key, None, "", "its creation was interrupted") if existing else None
        return observation(
            owner, key, record.fingerprint, record.sha256, self._find_problem(key.name, record)
        )

    def _find_problem(self, name: str, record: AuthorityRecord) -> str:
        key = disk.sha256(self._key_path(name))
        if key is None:
            return "its private key is gone"
        if key != record.key:
            return "its private key was changed"
        if disk.sha256(self._certificate_path(name)) != record.pem:
            return "its certificate is gone or was changed"
        if disk.sha256(Path(record.directory, PUBLIC_NAME)) != record.pem:
            return f"{PUBLIC_NAME} is gone or was changed"
        parent = self._layout.authorities.read(record.parent) if record.parent else None
        if record.parent_pem != (parent and parent.pem):
            return f"the certificate of authority {record.parent} changed"
        return renewal_reason(record.made_at, record.not_after, self._layout.now())

    def ensure(self, wanted: AuthorityResource, fingerprint: str) -> str:
        """Create or renew a CA if necessary, and return the SHA-256 of its certificate.

        A valid CA that matches *wanted* is kept. Raises OperationFailed FG0770, FG0771, FG0773 or FG0775.
        """
        try:
            return self._write(wanted, fingerprint, self._load_or_create(wanted))
        except OSError as error:
            raise disk.cannot_write(self._key_path(wanted.name), error) from error
        except ValueError as error:
            raise invalid_names_error(f"authority {wanted.name}", error) from error

    def would_replace(self, wanted: AuthorityResource) -> bool:
        """Return whether `ensure` would discard a CA's existing key because its subject has changed."""
        record = self._layout.authorities.read(wanted.name)
        if record is None or not self._key_path(wanted.name).exists():
            return False
        return record.subject != (wanted.common_name, wanted.organization)

    def _load_or_create(self, wanted: AuthorityResource) -> signing.Authority:
        """Return the CA to store: the existing one, its old key with a new certificate, or a new CA.

        Nothing is written yet.
        """
        subject = (wanted.common_name, wanted.organization)
        existing = signing.read_certificate(disk.read(self._certificate_path(wanted.name)))
        record = self._layout.authorities.read(wanted.name)
        key = self._usable_key(wanted.name, existing, record)
        before = (
            existing.subject if existing is not None else record.subject if record is not None else subject
        )
        if key is None and before == subject:
            self._reject_if_leaves_exist(wanted.name)
        if key is None or before != subject:
            key, existing = signing.new_key(), None
        now, parent = self._layout.now(), self.open(wanted.parent) if wanted.parent else None
        if (
            existing is None
            or _lifetime_differs(existing, wanted, parent)
            or not signing.is_issued_as(
                existing, parent.certificate if parent else existing, wanted.path_length
            )
            or renewal_reason(existing.made_at, existing.not_after, now)
        ):
            existing = signing.certify(subject, key, now, wanted.lifetime_s, parent, wanted.path_length)
        return signing.Authority(existing, key, parent.chain if parent else ())

    def _usable_key(
        self, name: str, existing: signing.Certificate | None, record: AuthorityRecord | None
    ) -> signing.Key | None:
        """Return a CA's stored private key, or None if it is missing, invalid or not the expected one.

        The key is compared with the CA's certificate or, if that is missing, with its index record. If both
        are missing, any valid key is accepted.
        """
        key = signing.read_key(disk.read(self._key_path(name)))
        known = existing.key_id if existing is not None else record.key_id if record is not None else None
        if key is None or (known is not None and signing.key_id(key) != known):
            return None
        return key

    def _reject_if_leaves_exist(self, name: str) -> None:
        """Raise FG0771 if a CA that has lost its key still has its certificate, and has signed others.

        With a new key, holders of the old ca.crt would distrust the reissued certificates. If the CA's
        certificate is gone too, the user has asked for a new CA.
        """
        leaves = [leaf for leaf, r in self._layout.leaves.all().items() if r.authority == name]
        leaves += [child for child, r in self._layout.authorities.all().items() if r.parent == name]
        certificate = self._certificate_path(name)
        if not leaves or not certificate.exists():
            return
        raise OperationFailed(
            "FG0771",
            f"authority {name} cannot sign any more",
            why=f"its private key {self._key_path(name)} is gone or unusable; it signed {', '.join(leaves)}",
            hint=f"restore the key; or remove {certificate} as well, and `up` creates a new authority "
            "and reissues its certificates",
            changed=False,
        )

    def _write(self, wanted: AuthorityResource, fingerprint: str, authority: signing.Authority) -> str:
        """Write an authority's key, certificate and index record, and return the certificate's SHA-256.

        The key is written first, because after a crash a certificate without a key would look like a lost
        key.
        """
        layout, certificate, name = self._layout, authority.certificate, wanted.name
        key_file, pem = self._key_path(name), b"".join(authority.chain)
        disk.make_folder(key_file.parent, 0o700)
        if signing.read_key(disk.read(key_file)) is None or self._key_differs(key_file, authority.key):
            self._certificate_path(name).unlink(missing_ok=True)
            atomic.write(key_file, signing.key_pem(authority.key), disk.PRIVATE)
        public = Path(wanted.directory, PUBLIC_NAME)
        disk.make_folder(public.parent)
        for file in (self._certificate_path(name), public):
            if disk.read(file) != pem:
                atomic.write(file, pem, disk.PUBLIC)
        before = layout.authorities.read(name)
        layout.authorities.write(name, self._record(wanted, fingerprint, authority))
        former = Path(before.directory if before is not None else wanted.directory)
        if former != public.parent and layout.is_inside(former):  # otherwise the state directory has moved
            _unpublish(former)
        return certificate.sha256

    @staticmethod
    def _key_differs(file: Path, key: signing.Key) -> bool:
        existing = signing.read_key(disk.read(file))
        return existing is None or signing.key_id(existing) != signing.key_id(key)

    def _record(
        self, wanted: AuthorityResource, fingerprint: str, authority: signing.Authority
    ) -> AuthorityRecord:
        certificate = authority.certificate
        return AuthorityRecord(
            fingerprint=fingerprint,
            subject=certificate.subject,
            sha256=certificate.sha256,
            key_id=certificate.key_id,
            pem=disk.sha256(self._certificate_path(wanted.name)) or "",
            key=disk.sha256(self._key_path(wanted.name)) or "",
            made_at=certificate.made_at,
            not_after=certificate.not_after,
            directory=wanted.directory,
            parent=wanted.parent,
            parent_pem=sha256(b"".join(authority.issuers)).hexdigest() if wanted.parent else None,
        )

    def open(self, name: str) -> signing.Authority:
        """Load an authority for signing. Raises OperationFailed FG0773 if it is missing or damaged."""
        pem = disk.read(self._certificate_path(name)) or b""
        certificate = signing.read_certificate(pem)
        key = signing.read_key(disk.read(self._key_path(name)))
        if certificate is None or key is None or signing.key_id(key) != certificate.key_id:
            raise OperationFailed(
                "FG0773",
                f"authority {name} cannot sign",
                why=f"there is no matching key and certificate in {self._key_path(name).parent}",
                hint="run `praxis-forge up` to create or repair the authority",
                changed=False,
            )
        return signing.Authority(certificate, key, signing.split_chain(pem)[1:])

    def read(self, name: str) -> tuple[bytes, bytes, bytes]:
        """Return an authority's (certificate chain, private key, root certificate) as PEM.

        The chain leaves out the root, unless the authority is itself the root.
        """
        authority = self.open(name)
        return authority.intermediates or authority.root, signing.key_pem(authority.key), authority.root

    def bundles(self) -> dict[str, str]:
        found = {name: disk.read(self._certificate_path(name)) for name in self._layout.authorities.all()}
        return {name: pem.decode(errors="replace") for name, pem in found.items() if pem}

    def remove(self, name: str) -> None:
        """Delete the authority's key, certificates and index record. Raises OSError."""
        record = self._layout.authorities.read(name)
        default = self._layout.state_dir / "runtime" / "certs" / name
        _unpublish(default if record is None else Path(record.directory))
        for file in (self._key_path(name), self._certificate_path(name)):
            atomic.remove(file)
        self._layout.authorities.remove(name)

    def _key_path(self, name: str) -> Path:
        return self._layout.index_dir / "authority" / f"{name}.key"

    def _certificate_path(self, name: str) -> Path:
        return self._layout.index_dir / "authority" / f"{name}.crt"


def invalid_names_error(what: str, error: ValueError) -> OperationFailed:
    return OperationFailed(
        "FG0775",
        f"{what} cannot be created",
        why=str(error),
        hint="correct its names under spec.certificates",
        changed=False,
    )


def _lifetime_differs(
    existing: signing.Certificate, wanted: AuthorityResource, parent: signing.Authority | None
) -> bool:
    """Return whether a CA's certificate expires at another time than *wanted*'s lifetime calls for.

    A difference of up to a second is ignored, because that is the resolution of X.509 times.
    """
    return abs(existing.not_after - signing.expiry(existing.made_at, wanted.lifetime_s, parent)) > 1


def _unpublish(folder: Path) -> None:
    atomic.remove(folder / PUBLIC_NAME)
    disk.remove_empty([folder, folder.parent])

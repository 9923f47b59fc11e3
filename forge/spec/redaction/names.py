"""Decide whether a name, such as DB_PASSWORD, suggests a secret value.

One table of words serves `config show`, plans, errors, log bundles and logs. A value under a certain or a
possible name is hidden. Only certain names are searched for in logs, where the others would mask too much.
"""

import re
from enum import IntEnum
from functools import lru_cache


class Secrecy(IntEnum):
    """How likely the value under a name is a secret."""

    NONE = 0
    POSSIBLE = 1
    CERTAIN = 2


_KEY_KINDS = ("api", "private", "secret", "access", "signing", "encryption", "master", "license", "auth")
_WORDS = {
    **dict.fromkeys(("password", "passwd", "passphrase", "secret", "token", "credential"), Secrecy.CERTAIN),
    **dict.fromkeys(("requirepass", "masterauth", "cookie", "webhookurl", "pepper"), Secrecy.CERTAIN),
    **dict.fromkeys(("dockerconfigjson", "dockercfg", "connectionstring", "slackapiurl"), Secrecy.CERTAIN),
    **dict.fromkeys((f"{kind}key" for kind in _KEY_KINDS), Secrecy.CERTAIN),
    **dict.fromkeys(("pass", "pwd", "pw", "pin", "psk", "dsn", "salt", "pat"), Secrecy.CERTAIN),
    **dict.fromkeys(("key", "auth", "webhook", "seed", "license", "licence", "signature"), Secrecy.POSSIBLE),
    **dict.fromkeys(("otp", "code", "encrypt"), Secrecy.POSSIBLE),
}
_AMBIGUOUS = frozenset({"pass", "pwd", "salt"})
"""Words that are certain only at the end of a name. Elsewhere, as in `pass_rate`, they are possible."""
_WHOLE_WORDS = frozenset({"pw", "pin", "psk", "dsn", "otp", "code", "pat", "encrypt"})
"""Words that count only as a whole word of a name, because `ping` and `encrypted` contain them."""
_LOOKALIKES = re.compile(
    r"(?:by|com|sur)pass|passive|passthrough|tokenizer|keycloak|keyword|author(?!iz)"
    r"|(?:public|pub|topology|label|partition|sort|cache)keys?|maxtokens"
)
_REFERENCES = frozenset({"name", "names", "namespace", "ref", "type"})
"""A name with such an ending, as `secretName`, holds the name of a Secret."""
_SETTINGS = frozenset({"file", "path", "dir", "domain", "issuer", "ttl", "timeout", "enabled"})
"""A name with such an ending, as `COOKIE_DOMAIN`, usually holds a setting about a secret."""
_OFTEN_ALONE = ("key", "keys", "auth", "webhook")
"""Words that are common in charts by themselves. With a qualifier, or as a variable, they hold the secret."""
_CONNECTION_DETAIL = re.compile(r"\b(?:pg|db)?(?:host|port|user|database|db)(?: ?name)?$|^namespace$")
_NAME_PART = re.compile(r"[A-Z]?[a-z0-9]+|[A-Z0-9]+(?![a-z])")


@lru_cache(maxsize=4096)
def secrecy_of(name: str) -> Secrecy:
    """Return how likely the value under a key, variable or flag is a secret."""
    parts = [part.lower() for part in _NAME_PART.findall(name)]
    # In Helm charts, `existingSecret` and `existingSecretKey` name a Secret and one of its keys.
    if not parts or parts[0] == "existing" or parts[-1] in _REFERENCES:
        return Secrecy.NONE
    joined = _LOOKALIKES.sub(" ", "".join(parts))
    found = max(_secrecy_by(word, parts, joined) for word in _WORDS)
    if found and parts[-1] in _OFTEN_ALONE and (len(parts) > 1 or name.isupper()):
        return Secrecy.CERTAIN
    return min(found, Secrecy.POSSIBLE) if parts[-1] in _SETTINGS else found


def _secrecy_by(word: str, parts: list[str], joined: str) -> Secrecy:
    if word not in (parts if word in _WHOLE_WORDS else joined):
        return Secrecy.NONE
    if (word in _AMBIGUOUS or word in _WHOLE_WORDS) and not parts[-1].endswith(word):
        return Secrecy.POSSIBLE
    return _WORDS[word]


def is_secret_name(name: str) -> bool:
    return secrecy_of(name) is Secrecy.CERTAIN


def may_name_secret(name: str) -> bool:
    return secrecy_of(name) is not Secrecy.NONE


def may_select_key(name: str) -> bool:
    """Return True for a chart setting such as `passwordKey`, which may hold the name of a Secret's entry."""
    parts = [part.lower() for part in _NAME_PART.findall(name)]
    return len(parts) > 1 and parts[-1] in ("key", "keys") and parts[-2] not in _KEY_KINDS


def names_connection_detail(name: str) -> bool:
    """Whether an entry of a Secret is a host, port, user or database, which errors need to name."""
    parts = [part.lower() for part in _NAME_PART.findall(name)]
    return bool(_CONNECTION_DETAIL.search(" ".join(parts))) and not may_name_secret(name)


def _ending(word: str) -> str:
    if word in _AMBIGUOUS or word in _WHOLE_WORDS:
        return rf"{word}(?<=[-_.]{word})"  # a pattern that starts with a letter is found sooner
    return re.sub(r"(key$|url$|string$|api(?=url))", r"[-_]?\1", word)


CERTAIN_ENDINGS = [_ending(word) for word, secrecy in _WORDS.items() if secrecy is Secrecy.CERTAIN]
CERTAIN_ENDING = f"(?:{'|'.join(CERTAIN_ENDINGS)})"
"""A regular expression for the end of a certain name, to search for in text without regard to case."""

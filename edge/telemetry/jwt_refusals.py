"""The reasons for refusing a JWT, under the names that the metrics and the access log use."""

from enum import StrEnum, auto


class JwtRefusal(StrEnum):
    NO_TOKEN = auto()
    MALFORMED = auto()
    UNKNOWN_ISSUER = auto()
    ALGORITHM_NOT_ALLOWED = auto()
    KEYS_UNAVAILABLE = auto()
    UNKNOWN_KEY = auto()
    UNUSABLE_KEY = auto()
    BAD_SIGNATURE = auto()
    EXPIRED = auto()
    NO_EXPIRY = auto()
    NOT_YET_VALID = auto()
    WRONG_AUDIENCE = auto()
    TENANT_MISSING = auto()
    TENANT_INVALID = auto()
    TENANT_AMBIGUOUS = auto()
    TENANT_NOT_MAPPED = auto()
    CLAIM_NOT_MET = auto()
    EMAIL_UNVERIFIED = auto()

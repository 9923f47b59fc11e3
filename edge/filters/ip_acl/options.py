"""Options of the `ip_acl` filter."""

from pydantic import Field, model_validator

from edge.config.networks import Cidr
from edge.config.strict import StrictModel


class Options(StrictModel):
    """Options of the `ip_acl` filter.

    Needs `allow` or `deny`. Error status: 403.

    allow: the only CIDRs that pass. If it is set, `deny` is ignored.
    deny: the CIDRs that are refused.
    """

    allow: list[Cidr] = Field(default_factory=list)
    deny: list[Cidr] = Field(default_factory=list)

    @model_validator(mode="after")
    def _check_not_empty(self) -> Options:
        if not self.allow and not self.deny:
            raise ValueError("needs allow or deny")
        return self

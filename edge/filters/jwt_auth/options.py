"""Options of the `jwt_auth` filter."""

from edge.config.jwt import Jwt


class Options(Jwt):
    __doc__ = f"""{Jwt.__doc__}\
    allow_api_keys: pass requests without a JWT to `api_key_auth`, which must come next."""

    allow_api_keys: bool = False

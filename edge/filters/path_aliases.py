"""Handle the other paths at which clients ask for an inference API, such as `/rerank` for `/v1/rerank`."""

from typing import Final

from edge.chain import Request
from grid.contract.inference import PATH_ALIASES

USUAL_PATHS: Final = {alias.encode(): usual.encode() for alias, usual in PATH_ALIASES.items()}


def replace_alias(request: Request) -> None:
    """Give a request whose path is an alias the API's usual path, and keep its query."""
    usual = USUAL_PATHS.get(request.path)
    if usual is not None:
        request.set_target(usual + request.target[len(request.path) :])

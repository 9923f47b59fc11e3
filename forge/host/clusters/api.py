"""Single API requests without retries, for creating and observing the clusters that Forge manages."""

import json
from typing import Any

from urllib3.exceptions import HTTPError, NewConnectionError
from urllib3.exceptions import TimeoutError as RequestTimeout

from forge.host.kube.api_client import CONNECT_TIMEOUT_S, ContextApiClient, connection_failure
from forge.host.kube.kubeconfig import InvalidKubeconfig, KubeContext


class ApiUnreachable(Exception):
    """A request to a cluster's API server got no response, or an unexpected HTTP status such as 503.

    `timed_out` is true only if the request timed out, as with a hung or overloaded server. It is false for
    every other cause, such as a refused connection or an error status.
    """

    def __init__(self, why: str, *, timed_out: bool = False) -> None:
        super().__init__(why)
        self.timed_out = timed_out


class WrongCluster(Exception):
    """The API server seems to belong to another cluster than Forge's stored kubeconfig does.

    Its certificate fails verification against the stored CA, or it answers Forge's credentials with 401.
    """


class ClusterApi:
    """A minimal client for one cluster's API, which sends each request once.

    Each method returns the HTTP status and the parsed JSON body, which is None if the body is not JSON.

    The methods raise ApiUnreachable or WrongCluster.
    """

    def __init__(self, context: KubeContext) -> None:
        self._context = context

    def get(self, path: str, timeout_s: float = CONNECT_TIMEOUT_S) -> tuple[int, Any]:
        return self._request("GET", path, None, timeout_s)

    def post(self, path: str, body: Any) -> tuple[int, Any]:
        return self._request("POST", path, body, CONNECT_TIMEOUT_S)

    def put(self, path: str, body: Any) -> tuple[int, Any]:
        return self._request("PUT", path, body, CONNECT_TIMEOUT_S)

    def _request(self, method: str, path: str, body: Any, timeout_s: float) -> tuple[int, Any]:
        server = self._context.server
        try:
            with ContextApiClient(self._context) as client:
                url = client.configuration.host + path
                response = client.rest_client.pool_manager.request(
                    method, url, headers=client.default_headers, json=body, timeout=timeout_s
                )
        except (HTTPError, OSError, InvalidKubeconfig) as error:
            if "CERTIFICATE_VERIFY_FAILED" in str(error):
                raise WrongCluster(f"{server} has a certificate from another CA") from error
            # urllib3's NewConnectionError is a subclass of its timeout error, although it stands for a
            # refused connection. A stopped API server must not be mistaken for a busy one.
            timed_out = isinstance(error, RequestTimeout) and not isinstance(error, NewConnectionError)
            raise ApiUnreachable(f"{server}: {connection_failure(error)}", timed_out=timed_out) from error
        if response.status == 401:
            raise WrongCluster(f"{server} rejects Forge's client certificate")
        try:
            return response.status, json.loads(response.data)
        except ValueError:
            return response.status, None

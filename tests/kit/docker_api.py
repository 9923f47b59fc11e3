"""An Engine with raw access to Docker's HTTP API, so that tests set up and verify independently of Forge."""

from typing import Any

import httpx

from forge.host.engine import Engine


class DockerApi(Engine):
    """The HTTP methods return the response's JSON and raise httpx.HTTPError."""

    def __init__(self, socket_path: str) -> None:
        super().__init__("docker", socket_path)
        self.socket_path = socket_path

    def get(self, path: str, query: Any = None) -> Any:
        return self._request("GET", path, query)

    def find(self, path: str) -> Any:
        """Like `get`, but None for a 404."""
        try:
            return self.get(path)
        except httpx.HTTPStatusError as error:
            if error.response.status_code != 404:
                raise
            return None

    def post(self, path: str, query: Any = None, body: Any = None) -> Any:
        return self._request("POST", path, query, body)

    def delete(self, path: str, query: Any = None) -> Any:
        return self._request("DELETE", path, query)

    def _request(self, method: str, path: str, query: Any, body: Any = None) -> Any:
        transport = httpx.HTTPTransport(uds=self.socket_path, verify=False)  # no TLS: skip loading the CAs
        with httpx.Client(transport=transport, timeout=120, trust_env=False) as client:
            response = client.request(method, f"http://docker{path}", params=query, json=body)
        if response.is_error:
            raise httpx.HTTPStatusError(response.text, request=response.request, response=response)
        return response.json() if response.content else None

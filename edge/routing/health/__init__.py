"""Server health: which errors count against a server, and which servers a request avoids."""

from forge import moved

moved.forward(__name__, "server_health")

"""Forge creates, updates and removes a lab described in forge.yaml.

It manages networks, clusters, images, certificates, manifest stacks and services, on a container engine or as
supervised local processes. It knows nothing about the applications in a lab. docs/architecture/forge.md
describes the packages.

PYTEST_DONT_REWRITE turns off pytest's assertion rewriting for this module. Forge ships a pytest plugin, so
pytest would otherwise warn whenever a program has imported Forge before starting pytest.
"""

from praxis_shared_names import share_name

share_name(__name__, __path__)

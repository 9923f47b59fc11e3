"""Render the gateway's configuration as YAML, for `praxis-edge -T` and `--expand`.

`-T` prints the effective configuration with its secrets redacted, and each listener's filter chain.
`--expand` prints the full configuration that a short-form file stands for.
"""

import yaml

from edge.config.document import dump_yaml
from edge.config.load import LoadedConfig
from edge.config.problems import ConfigProblem, ConfigRejected
from edge.config.redact import redact
from edge.config.short_expansion import ExpandedDocument
from edge.server.runtime_config import RuntimeConfig


def dump(config: RuntimeConfig) -> str:
    gateway = config.loaded.gateway
    chains = {chain.name: chain for chain in gateway.filter_chains}
    listeners = []
    for listener in gateway.listeners:
        entries = [
            (name, at, e) for name in listener.filter_chains for at, e in enumerate(chains[name].filters)
        ]
        filters = [
            {
                "filter": entry.filter,
                "name": entry.name,
                "chain": name,
                "chain_index": at,
                "pipeline_index": index,
                "failure_mode": entry.failure_mode,
            }
            for index, (name, at, entry) in enumerate(entries)
        ]
        listeners.append({"name": listener.name, "chains": list(listener.filter_chains), "filters": filters})
    output = {
        "config_source": config.loaded.document.file,
        "configuration": redact(config.effective()),
        "resolved_listeners": listeners,
    }
    return yaml.safe_dump(output, sort_keys=False, allow_unicode=True)


def dump_expansion(loaded: LoadedConfig) -> str:
    """Render a short-form configuration as the YAML of the full configuration that it stands for.

    API keys appear only as the names of their files or variables. Nothing is redacted, so request parameters
    such as `set_params` appear as written. Raises ConfigRejected if *loaded* is not in the short form.
    """
    document = loaded.document
    if not isinstance(document, ExpandedDocument):
        why = "is a full configuration already: -T prints it with its defaults"
        raise ConfigRejected([ConfigProblem(document.file, 0, 0, "", why)])
    return dump_yaml(document.value)

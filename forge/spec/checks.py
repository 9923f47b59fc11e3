"""The registry of validation rules that span several fields.

Rules report problems by field path, which `Source` maps to a location. FILE_RULES also inspect referenced
files, and USE_RULES inspect each template in its scope.
"""

from collections.abc import Callable, Iterable, Iterator

from forge.spec.files import Files
from forge.spec.model import Environment
from forge.spec.problems import Problem
from forge.spec.rules import (
    authorities,
    captures,
    chart_inputs,
    clusters,
    flat_network,
    images,
    kind_network,
    kubeconfigs,
    link_ends,
    mounts,
    names,
    networks,
    paths,
    ports,
    references,
    services,
    step_names,
    step_order,
    step_types,
    templates,
    variables,
    writes,
)
from forge.spec.rules.template_uses import TemplateAnalysis, find
from forge.spec.source import Source

RULES: tuple[Callable[[Environment, Source], Iterable[Problem]], ...] = (
    names.names_are_unique,
    names.mount_targets_are_unique,
    step_types.steps_pass_their_own_checks,
    names.derived_names_fit,
    references.stacks_exist,
    references.clusters_exist,
    references.stacks_waited_for_are_applied,
    step_order.stacks_run_after_applied_ones,
    references.volumes_exist,
    references.authorities_exist,
    authorities.parents_lead_to_a_root,
    references.secrets_exist,
    references.generated_files_are_declared,
    services.dependencies_exist,
    services.dependencies_are_named_once,
    services.dependencies_auto_start,
    services.dependencies_have_no_cycles,
    services.conditions_are_satisfiable,
    services.checked_ports_can_be_reached,
    networks.named_services_share_a_network,
    networks.fixed_addresses_are_usable,
    ports.ports_do_not_conflict,
    mounts.renamed_files_are_mounted_by_folder,
    images.images_have_a_process_without_an_engine,
    images.pushes_have_a_cluster,
    images.registries_are_distinct,
    clusters.settings_match_driver,
    clusters.node_counts_take_effect,
    clusters.port_mappings_take_effect,
    clusters.metallb_has_addresses,
    clusters.subnet_is_large_enough,
    clusters.warn_about_podman_networks,
    kind_network.nothing_needs_own_network,
    kubeconfigs.contexts_are_unique,
    kubeconfigs.files_can_be_written,
    flat_network.members_can_be_routed,
    flat_network.ranges_are_disjoint,
    flat_network.zones_have_one_writer,
    link_ends.ends_can_be_linked,
    templates.templates_are_in_rendered_fields,
    variables.compose_variables_are_not_expanded,
    variables.variables_in_commands_have_a_shell,
    variables.secret_inputs_stay_out_of_arguments,
)
FILE_RULES: tuple[Callable[[Environment, Source, Files], Iterable[Problem]], ...] = (
    paths.paths_stay_inside,
    paths.files_exist,
)
USE_RULES: tuple[Callable[[Environment, Source, TemplateAnalysis], Iterable[Problem]], ...] = (
    templates.template_paths_resolve,
    templates.for_each_lists_are_valid,
    templates.conditions_are_valid,
    step_names.step_names_are_valid,
    step_names.copies_name_a_cluster,
    chart_inputs.inputs_keep_their_meaning,
    captures.secret_data_is_not_encoded_twice,
    captures.captures_precede_use,
    captures.stacks_have_no_cycles,
    step_order.steps_have_no_cycles,
    captures.secrets_stay_out_of_arguments,
    captures.repeated_captures_differ,
    writes.clusters_write_their_own_files,
)


def check(environment: Environment, source: Source, files: Files) -> Iterator[Problem]:
    """Run every rule on an environment that passed schema validation."""
    for rule in RULES:
        yield from rule(environment, source)
    for file_rule in FILE_RULES:
        yield from file_rule(environment, source, files)
    uses = find(environment, source, files)
    for use_rule in USE_RULES:
        yield from use_rule(environment, source, uses)

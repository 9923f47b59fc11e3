"""Stacks: the step types, and how steps are planned, run and pruned.

step, steps/                          what a step type states; one module for each type
inputs, apply, polling, commands      what the types share
kind                                  steps as a resource kind, the entry point of a run
flatten, expand, template             from forge.yaml to rendered steps
dependencies, fingerprint             order, and change detection
cluster_view, inventory, overlaps     what the steps of one cluster declare
run, task, prune, step_drift          execution, removal and drift
kustomized, command_edits             changes to objects before and after they are applied
ignored_fields, field_sets            fields that are left to other writers
helm/ charts and releases
"""

from forge import moved

moved.install()

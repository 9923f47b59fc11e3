"""Stacks: the step types, and how steps are planned, run and pruned in a cluster.

step, steps/                what a step type states; one module for each type
inputs, apply, polling      what the types share
step_kind                   steps as a resource kind, the entry point of a run
expand, template            from forge.yaml to rendered steps
run, task, prune            execution and removal
order/, changes/            what each step waits for; which steps must run again
objects/                    the Kubernetes objects that steps declare
readiness/, pods/           whether applied objects are ready; the pods that block them
exec/, helm/                commands and their undo; charts and releases
"""

"""The `cluster` commands."""

import os
import sys
from pathlib import Path
from typing import Annotated

import typer
from typer import Argument, Option

from forge.cli.completion import names_of
from forge.cli.options import LAB, PASS_THROUGH, TIMEOUT_S, Force, GlobalFlags, Timeout, global_flags
from forge.cli.session import session
from forge.errors import UsageError

app = typer.Typer(help="Create, delete and access clusters, and load images.")
ClusterName = Annotated[
    str, Argument(metavar="NAME", help="Cluster name.", autocompletion=names_of("cluster"))
]


@app.command()
@global_flags(*LAB, "runtime", "output", "lock_timeout", "dry_run")
def create(flags: GlobalFlags, *, name: ClusterName, timeout: Timeout = TIMEOUT_S) -> None:
    """Create one cluster from forge.yaml, without its stacks."""
    from forge.app import up
    from forge.app.run_options import RunOptions
    from forge.cli.runner import run_plan, show_plan
    from forge.plan.values import Key

    with session(flags) as (lab, console):
        request = RunOptions(timeout_s=timeout, only=(Key("cluster", name),))
        if flags.dry_run:
            show_plan(up.plan(lab, console.note, request).plan, console)
        else:
            run_plan(
                "create",
                console,
                lambda listener, cancel: up.up(lab, listener, cancel, request, "cluster create"),
            )


@app.command()
@global_flags(*LAB, "output", "lock_timeout", "dry_run")
def delete(flags: GlobalFlags, *, name: ClusterName, _force: Force = False) -> None:
    """Delete one cluster and leave the rest of the lab running.

    From an `existing` cluster, only the objects that Forge applied are removed.
    """
    from forge.app import down
    from forge.cli.runner import run_plan, show_plan

    with session(flags) as (lab, console):
        if flags.dry_run:
            show_plan(down.plan_cluster_deletion(lab, name)[0], console)
        else:
            run_plan(
                "delete", console, lambda listener, cancel: down.delete_cluster(lab, name, listener, cancel)
            )


@app.command("list")
@global_flags(*LAB, "output", read_only=True)
def list_(flags: GlobalFlags) -> None:
    """List the lab's clusters and their state."""
    from forge.app.clusters import clusters
    from forge.render.clusters import clusters_json, clusters_lines

    with session(flags, search=()) as (lab, console):
        lines = clusters(lab)
        console.result(clusters_lines(lines, console.out), clusters_json(lines))


@app.command()
@global_flags(*LAB, "output")
def kubeconfig(
    flags: GlobalFlags,
    *,
    names: Annotated[
        list[str] | None,
        Argument(metavar="NAME", help="Clusters. Default: all.", autocompletion=names_of("cluster")),
    ] = None,
    merge: Annotated[bool, Option("--merge", help="Merge into your own kubeconfig until `down`.")] = False,
    out_file: Annotated[Path | None, Option(help="Write to this file, with mode 0600.")] = None,
    network: Annotated[bool, Option("--network", help="Use the API addresses on the lab network.")] = False,
) -> None:
    """Print a kubeconfig for the clusters. It contains private keys."""
    from forge.app import clusters as use_case
    from forge.host.kube import user_kubeconfig

    with session(flags) as (lab, console):
        if merge and out_file is not None:
            raise UsageError(
                "FG0784", "--merge and --out-file cannot be combined", hint="pass only one", changed=False
            )
        if merge:
            file, contexts = use_case.merge(lab, names or (), network=network)
            lines = [f"{context} is in {file}" for context in contexts]
            lines.append(f"use it with: kubectl --context {contexts[0]} get pods -A")
            console.result(lines, {"file": str(file), "contexts": list(contexts)})
            return
        document = use_case.kubeconfig(lab, names or (), network=network)
        if out_file is not None:
            user_kubeconfig.export(out_file.absolute(), document)
            console.result([f"wrote {out_file}"], {"file": str(out_file.absolute())})
            return
        console.result([user_kubeconfig.text(document).rstrip("\n")], {"kubeconfig": document})


@app.command("load-image")
@global_flags(*LAB, "runtime", "output")
def load_image(
    flags: GlobalFlags,
    *,
    name: ClusterName,
    images: Annotated[list[str], Argument(metavar="IMAGE", help="Image references.")],
) -> None:
    """Load local images onto every node of a cluster."""
    from forge.app import clusters as use_case
    from forge.cli.signals import cancel_on_signal

    with session(flags) as (lab, console), cancel_on_signal(console.note_from_signal) as cancel:
        loaded = use_case.load_images(lab, name, images, console.note, cancel)
        lines = [f"{reference} is on every node of {name}" for reference, _ in loaded]
        console.result(lines, {"images": [{"reference": ref, "id": id_} for ref, id_ in loaded]})


@app.command(context_settings=PASS_THROUGH)
@global_flags(*LAB)
def kubectl(
    flags: GlobalFlags,
    *,
    name: ClusterName,
    args: Annotated[list[str] | None, Argument(metavar="ARGS", help="Arguments for kubectl.")] = None,
) -> None:
    """Run kubectl against a cluster.

    Uses the cluster's private kubeconfig and exits with kubectl's exit code.
    """
    from forge.app import clusters as use_case

    with session(flags) as (lab, _):
        program, environ = use_case.kubectl(lab, name)
        arguments = args[1:] if args and args[0] == "--" else args or []
        sys.stdout.flush()
        try:
            os.execve(program, [program, *arguments], environ)  # noqa: S606 - kubectl takes over the terminal
        except OSError as error:
            raise typer.Exit(126) from error

"""Show the benchmark's results as a table, and write them as JSON, HTML and SVG."""

from collections.abc import Iterator, Sequence
from html import escape
from pathlib import Path

import msgspec
from rich.console import Console

from e2e.bench import plots
from e2e.bench.stats import Run, Summary, summarize
from forge.api import PAGE_STYLE

_FIGURES = {
    "failed_not_in_flight": "{:.0f} failed that were not in flight there",
    "warm_mean_s": "once warm: mean {:.2f} s",
    "cache_hit_share": "{:.1%} cache hits",
    "busiest_to_even": "busiest server {:.2f} x even",
    "served_capacity_share": "{:.0%} of capacity served",
    "refusal_p50_s": "refused after {:.2f} s",
    "refusal_p95_s": "p95 {:.2f} s",
    "big_success_share": "big tenant {:.0%}",
    "small_success_share": "small tenant {:.0%}",
    "calm_local_share": "{:.0%} of calm traffic local",
}


def print_tables(console: Console, runs: Sequence[Run]) -> None:
    for name, own in _by_workload(runs).items():
        console.print(f"\n[bold]{name}[/]  [dim]{own[0].workload.intent}[/]")
        rows = list(_rows(own))
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        for row in rows:
            console.print("  " + "  ".join(map(str.ljust, row, widths, strict=False)).rstrip(), markup=False)
        for note in _notes(own):
            console.print(f"  {note}", style="dim", markup=False)


def write(runs: Sequence[Run], setting: str, out: Path) -> None:
    """Write bench.json, bench.html and each workload's plot of the time to first token."""
    workloads = _by_workload(runs)
    page = [
        '<!doctype html><html lang="en"><meta charset="utf-8">',
        '<meta name="viewport" content="width=device-width, initial-scale=1">',
        "<title>grid-e2e bench</title>",
        f"<style>{PAGE_STYLE}svg{{width:49%;margin:.3%;color:#111827}}tr:first-child{{font-weight:600}}</style>",
        "<h1>Routing under load</h1>",
        f'<p class="dim">{escape(setting)}. p50 and p95 are the time to first token of the requests that ',
        "succeeded. Plots pool the seeds, by the time at which a request was sent.</p>",
    ]
    for name, own in workloads.items():
        (out / f"first-token-{name}.svg").write_text(plots.first_token(own), encoding="utf-8")
        page.append(f"<h2>{name}</h2><p>{escape(own[0].workload.intent)}</p><table>")
        page += (f"<tr><td>{'<td>'.join(map(escape, row))}" for row in _rows(own))
        page += ("</table>", *(f'<p class="dim">{escape(note)}</p>' for note in _notes(own)))
        page += plots.all_plots(own)
    (out / "bench.html").write_text("".join(page) + "</html>", encoding="utf-8")
    document = {
        "setting": setting,
        "workloads": {
            name: {arm: summarize(seeds) for arm, seeds in _by_arm(own).items()}
            for name, own in workloads.items()
        },
        "runs": [
            {
                "workload": run.workload.name,
                "arm": run.arm,
                "seed": run.seed,
                "servers": run.schedule.servers,
                "scaling": run.schedule.scaling,
                "kill": run.kill,
                "summary": summarize([run]),
                "requests": run.outcomes,
            }
            for run in runs
        ],
    }
    (out / "bench.json").write_bytes(msgspec.json.encode(document))


def _by_workload(runs: Sequence[Run]) -> dict[str, list[Run]]:
    return {run.workload.name: [r for r in runs if r.workload is run.workload] for run in runs}


def _by_arm(runs: Sequence[Run]) -> dict[str, list[Run]]:
    return {run.arm: [r for r in runs if r.arm == run.arm] for run in runs}


def _rows(runs: Sequence[Run]) -> Iterator[tuple[str, ...]]:
    servers = "/".join(server.name for server in runs[0].schedule.servers)
    yield "arm", "seed", "requests", "failed", "p50", "p95", servers, ""
    for arm, seeds in _by_arm(runs).items():
        yield from (_row(arm, str(run.seed), summarize([run])) for run in seeds)
        if len(seeds) > 1:
            yield _row(arm, "all", summarize(seeds))


def _row(arm: str, seed: str, found: Summary) -> tuple[str, ...]:
    p50, p95 = ("-" if value is None else f"{value:.2f} s" for value in (found.p50_s, found.p95_s))
    figures = [_FIGURES[name].format(value) for name, value in found.figures.items() if value is not None]
    served = "/".join(map(str, found.served.values()))
    return arm, seed, str(found.requests), str(found.failed), p50, p95, served, ", ".join(figures)


def _notes(runs: Sequence[Run]) -> Iterator[str]:
    yield from dict.fromkeys(
        f"seed {run.seed}: {run.schedule.scaling}" for run in runs if run.schedule.scaling
    )
    for arm, seeds in _by_arm(runs).items():
        if errors := summarize(seeds).errors:
            yield f"{arm} failures: " + ", ".join(f"{count} x {error}" for error, count in errors.items())
    if kill := runs[0].kill:
        yield f"killed between {kill[0]:.1f} and {kill[1]:.1f} s"
    each = [summarize([run]) for run in runs]
    p99, most = max(found.late_p99_s for found in each), max(found.late_most_s for found in each)
    yield f"sent late by {p99 * 1000:.0f} ms at p99, {most * 1000:.0f} ms at most"
    if any(found.too_busy for found in each):
        yield "THE MACHINE WAS TOO BUSY: repeat this workload on a quiet one"

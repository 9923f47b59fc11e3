"""Give a server's health the outcome of an attempt, as `grid_route` does."""

from edge.routing.health.server_health import Result


def show(server, report, now):
    if report.result is Result.SUCCESS:
        server.progress(report.sent_at, now, is_complete=True, path=report.path)
    else:
        server.observe(report, now)

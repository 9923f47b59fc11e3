"""Print the costliest test modules of a run, so that whoever adds time to a suite sees where it goes."""

from collections import Counter

SHOWN = 10


def pytest_terminal_summary(terminalreporter):
    seconds = Counter()
    for reports in terminalreporter.stats.values():
        for report in reports:
            if hasattr(report, "duration"):  # warnings and deselected tests are listed here too
                seconds[report.nodeid.partition("::")[0]] += report.duration
    if len(seconds) > 1:
        terminalreporter.section(f"costliest modules, of {seconds.total():.0f} s in all workers")
        for module, spent in seconds.most_common(SHOWN):
            terminalreporter.line(f"{spent:6.0f} s  {module}")

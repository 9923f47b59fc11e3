"""Prometheus counters, gauges and histograms that are cheap enough for the request path.

An update is a dict lookup and an addition; prometheus-client is used only at scrape time. There are no locks,
because only the event loop's thread writes.

Each Label lists its allowed values and maps the rest to `other`, so clients cannot inflate cardinality.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.metrics_core import Metric

OTHER = "other"
CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"

# Latency buckets in seconds. Inference responses take from 5 ms (errors) to minutes.
SECONDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0)

type Reading = Callable[[], Mapping[tuple[str, ...], float]]


@dataclass(slots=True)
class Label:
    """A Prometheus label's name and its allowed values. Any other value is recorded as `other`."""

    name: str
    values: set[str] = field(default_factory=set)

    def admit(self, values: Iterable[str]) -> None:
        """Allow more label values after a reload. Old values stay, so their series do not vanish."""
        self.values.update(values)


class Cell:
    """The value of one counter series, which hot paths increment directly."""

    __slots__ = ("value",)

    def __init__(self) -> None:
        self.value = 0.0


class Counter:
    """A Prometheus counter. `add("GET", "2xx")` takes label values in declaration order."""

    def __init__(self, name: str, help_: str, *labels: Label, read: Reading | None = None) -> None:
        self.name, self.help, self.labels = name, help_, labels
        self._cells: dict[tuple[str, ...], Cell] = {}
        self._read = read

    def add(self, *labels: str, by: float = 1) -> None:
        (self._cells.get(labels) or self.cell(*labels)).value += by

    def cell(self, *labels: str) -> Cell:
        """Return the mutable value of the counter series with these label values, creating it if needed.

        A hot path can keep the result to skip the lookup in `add`.
        """
        return self._cells.setdefault(restrict_labels(self.labels, labels), Cell())

    def value(self, *labels: str) -> float:
        cell = self._cells.get(labels)
        return 0 if cell is None else cell.value

    def family(self) -> Metric:
        for labels, total in self._read().items() if self._read else ():
            self.cell(*labels).value = total
        family = CounterMetricFamily(self.name, self.help, labels=[label.name for label in self.labels])
        for labels, cell in self._cells.items():
            family.add_metric(labels, cell.value)
        if not self.labels and not self._cells:
            family.add_metric((), 0)
        return family


class Gauge:
    """A Prometheus gauge, either set directly or computed by *read* at scrape time."""

    def __init__(self, name: str, help_: str, *labels: Label, read: Reading | None = None) -> None:
        self.name, self.help, self.labels = name, help_, labels
        self._values: dict[tuple[str, ...], float] = {}
        self._read = read

    def set(self, value: float, *labels: str) -> None:
        self._values[restrict_labels(self.labels, labels)] = value

    def family(self) -> Metric:
        family = GaugeMetricFamily(self.name, self.help, labels=[label.name for label in self.labels])
        read = (
            {}
            if self._read is None
            else {restrict_labels(self.labels, k): v for k, v in self._read().items()}
        )
        for labels, value in {**self._values, **read}.items():
            family.add_metric(labels, value)
        return family


class ObservationBuffer:
    """A buffer of histogram observations. Writers call `fold` when it grows, and so does each scrape."""

    __slots__ = ("_bounds", "_row", "values")

    def __init__(self, row: list[float], bounds: tuple[float, ...]) -> None:
        self.values: list[float] = []
        self._row, self._bounds = row, bounds

    def fold(self) -> None:
        """Move the buffered values into the histogram's buckets."""
        values, row = self.values, self._row
        if not values:
            return
        row[-1] = sum(values, row[-1])
        values.sort()
        below = 0
        for index, bound in enumerate(self._bounds):
            upto = bisect_right(values, bound, below)
            row[index] += upto - below
            below = upto
            if below == len(values):
                break
        row[-2] += len(values) - below
        values.clear()


class Histogram:
    """A Prometheus histogram with ascending, inclusive upper *bounds* and a +Inf bucket."""

    def __init__(self, name: str, help_: str, *labels: Label, bounds: tuple[float, ...] = SECONDS) -> None:
        self.name, self.help, self.labels, self.bounds = name, help_, labels, bounds
        self._rows: dict[tuple[str, ...], list[float]] = {}
        self._buffers: dict[tuple[str, ...], ObservationBuffer] = {}

    def observe(self, value: float, *labels: str) -> None:
        row = self._rows.get(labels) or self._row(labels)
        row[bisect_left(self.bounds, value)] += 1
        row[-1] += value

    def cell(self, *labels: str) -> Callable[[float], None]:
        """Return an `observe` function bound to *labels*, which skips the lookup."""
        row, bounds = self._row(labels), self.bounds

        def observe(value: float) -> None:
            row[bisect_left(bounds, value)] += 1
            row[-1] += value

        return observe

    def buffer(self, *labels: str) -> ObservationBuffer:
        """Return the observation buffer for *labels*, for paths where `observe` is too slow."""
        key = restrict_labels(self.labels, labels)
        if key not in self._buffers:
            self._buffers[key] = ObservationBuffer(self._row(key), self.bounds)
        return self._buffers[key]

    def _row(self, labels: tuple[str, ...]) -> list[float]:
        return self._rows.setdefault(restrict_labels(self.labels, labels), [0.0] * (len(self.bounds) + 2))

    def family(self) -> Metric:
        family = HistogramMetricFamily(self.name, self.help, labels=[label.name for label in self.labels])
        for buffer in self._buffers.values():
            buffer.fold()
        for labels, row in self._rows.items():
            family.add_metric(labels, list(self._cumulative(row)), row[-1])
        return family

    def _cumulative(self, row: list[float]) -> Iterator[tuple[str, float]]:
        total = 0.0
        for bound, count in zip((*map(str, self.bounds), "+Inf"), row, strict=False):
            total += count
            yield bound, total


class Metrics:
    """A process's metric registry. `scrape` returns Prometheus text in declaration order."""

    def __init__(self) -> None:
        self._all: dict[str, Counter | Gauge | Histogram] = {}

    def counter(self, name: str, help_: str, *labels: Label, read: Reading | None = None) -> Counter:
        return self._keep(Counter(name, help_, *labels, read=read))

    def gauge(self, name: str, help_: str, *labels: Label, read: Reading | None = None) -> Gauge:
        return self._keep(Gauge(name, help_, *labels, read=read))

    def histogram(
        self, name: str, help_: str, *labels: Label, bounds: tuple[float, ...] = SECONDS
    ) -> Histogram:
        return self._keep(Histogram(name, help_, *labels, bounds=bounds))

    def collect(self) -> Iterator[Metric]:
        for metric in self._all.values():
            yield metric.family()

    def scrape(self) -> bytes:
        return generate_latest(self)

    def _keep[M: (Counter, Gauge, Histogram)](self, metric: M) -> M:
        if metric.name in self._all:
            raise ValueError(f"metric {metric.name} is declared twice")
        self._all[metric.name] = metric
        return metric


def restrict_labels(labels: tuple[Label, ...], values: tuple[str, ...]) -> tuple[str, ...]:
    """Return the label *values* with each one that its label does not allow replaced by `other`.

    Raises ValueError if there is not exactly one value for each of *labels*.
    """
    return tuple(
        value if value in label.values else OTHER for label, value in zip(labels, values, strict=True)
    )

"""The capabilities of each runtime. The planner checks these instead of comparing the runtime's name."""

from forge.plan.resources import Driver
from praxis_frozen import Frozen


class RuntimeTraits(Frozen):
    """The differences between runtimes that a plan depends on.

    Attributes:
        runs_images: True if the runtime builds, pulls and loads images. Otherwise a command replaces each
            image.
        has_volumes: True if it has named volumes of its own. Otherwise each is a folder in the state
            directory.
        uses_loopback: True if all addresses are this machine's loopback addresses. Every service then has
            one, and pods are reached directly.
        has_load_balancer: True if its clusters serve LoadBalancer Services without MetalLB.
        shapes_in_kernel: True if links and network faults need the kernel's traffic control.
        driver: The driver that creates its clusters.
    """

    runs_images: bool
    has_volumes: bool
    uses_loopback: bool
    has_load_balancer: bool
    shapes_in_kernel: bool
    driver: Driver


_ENGINE = RuntimeTraits(
    runs_images=True,
    has_volumes=True,
    uses_loopback=False,
    has_load_balancer=False,
    shapes_in_kernel=True,
    driver=Driver.KIND,
)
_EMBEDDED = RuntimeTraits(
    runs_images=False,
    has_volumes=False,
    uses_loopback=True,
    has_load_balancer=True,
    shapes_in_kernel=False,
    driver=Driver.EMBEDDED,
)


def traits_of(runtime: str) -> RuntimeTraits:
    """Return the capabilities of a runtime. Docker and Podman have the same ones."""
    return _EMBEDDED if runtime == "embedded" else _ENGINE

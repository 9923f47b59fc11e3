"""Choose the one platform for which an image is pulled, built and run."""

from forge.plan.interfaces.resource_kind import PlanContext
from forge.spec.images import Image


def platform_of(image: Image | None, context: PlanContext) -> str | None:
    """Return the platform, such as `linux/amd64`, for an image, or None for the engine's own platform.

    *image* is its entry in forge.yaml, if it has one. As in Compose, a declared platform wins over the user's
    DOCKER_DEFAULT_PLATFORM. That default does not apply to an image that is loaded into nodes, because they
    have the engine's platform.
    """
    if image is not None and (image.platform or image.load):
        return image.platform
    return context.default_platform if context.traits.runs_images else None

"""Resource kinds: independent modules that each implement `desire`, `apply` and `remove`."""

from forge import moved

moved.install()

"""The Host interface on the embedded runtime."""

from forge import moved

moved.install()

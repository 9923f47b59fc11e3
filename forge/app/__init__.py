"""The use cases behind the commands. They return values and report progress, but never print."""

from forge import moved

moved.install()

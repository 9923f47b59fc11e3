"""Rules that decide whether a program is ready, has finished or has crashed, and how long to wait."""

from forge import moved

moved.forward(__name__, "states")

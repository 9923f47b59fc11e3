"""Rules that decide which programs an edit restarts or updates live."""

from forge import moved

moved.forward(__name__, "planning")

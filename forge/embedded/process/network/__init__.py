"""The network that processes see: their own `localhost`, DNS and address translation."""

from forge import moved

moved.forward(__name__, "lab_network")

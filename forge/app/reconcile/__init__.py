"""The stages of a run: load the desired state, observe the lab, execute steps and journal them."""

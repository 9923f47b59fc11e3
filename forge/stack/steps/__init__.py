"""One module for each step type. Their interface is in forge/stack/step.py."""

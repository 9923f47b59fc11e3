"""Charts, releases and the helm program, for the step type in forge/stack/steps/helm.py."""

"""The `patch` step: what a patch changes, and how that is watched and taken back."""

"""Rules that decide which programs an edit restarts or updates live."""

"""Watch a lab from any process, without its lock: health, drift, runs, faults, events and logs.

`monitor.py` decides what is read and when, `clusters.py` and `services.py` read it, and `items.py` and
`timeline.py` turn it into the values of `views.py`. All free text has its secrets masked by
`forge.app.masker`.
"""

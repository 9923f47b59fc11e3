"""Build resource statuses and Events, writing a status only when it changes.

Statuses contain no ages or probe counts, so an idle grid writes only to refresh timestamps.
"""

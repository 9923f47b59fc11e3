"""Turn an included Compose project into ordinary services, volumes and images.

    project    what Compose is asked, and what it answers
    choice     other files and further services, from the command line
    sources    recognise Compose files, and find the files and variables that they refer to
    keys       which keys are supported, ignored or refused
    services   a service's own settings, with `health`, `images`, `mounts` and `networks`
    document   the result, as a file that `include` merges

Compose itself parses, interpolates and merges the files; forge/host/compose.py runs it.
"""

"""Expand `include`, `repeat` and `extends` into the plain tree that the model validates.

    expand           the passes, in order
    include          find and parse the included files
    procfiles        translate an included Procfile
    kind_files       a path under `kindConfig`
    repeat           `repeat` and spec.lists
    merge            overrides and `extends`
    paths            make an included file's paths relative to forge.yaml
    template_files   `repeat` in the file of a template step
    syntax, errors   what they share

Nodes keep their spans, so a later error points at the file and line that supplied the value. Inputs are
substituted afterwards: their values cannot change the structure, and a secret one is checked where it lands.
"""

"""The embedded runtime has no import cycles, counting type-only and function-level imports."""

from graphlib import TopologicalSorter

import grimp


def test_no_import_cycles():
    graph = grimp.build_graph("forge", cache_dir=None)
    modules = graph.find_descendants("forge.embedded")
    imports = {module: graph.find_modules_directly_imported_by(module) for module in modules}
    assert "forge.embedded.api.server" in TopologicalSorter(imports).static_order()  # raises CycleError

"""Edge, the AI gateway. It chooses a provider for each request from data in memory.

`wire` is the HTTP engine, `chain` and `filters` process requests, and `routing` selects a provider from the
overlay that `overlay_reload` watches. `config`, `server`, `clusters`, `admin` and `telemetry` run the
process. `simulator` is a fake model server.
"""

from praxis_shared_names import share_name

share_name(__name__, __path__)

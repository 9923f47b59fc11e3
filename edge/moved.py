"""The gateway's modules that have moved since a release. forge/moved.py keeps their old names importable."""

from forge import moved

REGROUPED = {
    ("edge.money", "edge.money.corrections"): "correction earlier_charges shared_correction",
    ("edge.money", "edge.money.prices"): "free_routes model_prices price_list tariffs units",
    ("edge.money", "edge.money.storage"): "charges connection schema usage_file write_ahead_log",
    ("edge.money", "edge.money.tokens"): "model_text token_usage usage_fields usage_scanner",
    ("edge.routing", "edge.routing.balancing"): (
        "cache_detector least_request load load_view prefill queue server_profile token_cost"
    ),
    ("edge.routing", "edge.routing.health"): (
        "avoidance error_text first_check health_registry recent_outcomes refusals"
    ),
    ("edge.routing", "edge.routing.prompts"): "prefix prefix_index prompt_estimate prompt_text",
    ("edge.routing", "edge.routing.sessions"): (
        "affinity binding_rate bindings moved_providers response_ids"
    ),
}
MOVED = moved.new_names(REGROUPED)


def install() -> None:
    moved.install(MOVED)

"""A mesh for tests of one operator."""


class NullMesh:
    """Publishes nothing and knows no peers."""

    def sync(self, *given):
        pass

    def set_trust(self, *given):
        pass

    def stop(self):
        pass

    def statuses(self):
        return {}

    def certificates(self):
        return {}

    def describe(self):
        return []

    def capacities(self):
        return ()

    def members(self):
        return {}

    def reported_sites(self):
        return frozenset()

    def spend(self):
        return {}

    def set_spend(self, *given):
        pass

    def has_synced(self):
        return True

    def name_conflict_updates(self):
        return 0

    def publish(self, *given):
        pass

"""Backward-compatible aliases for names that are now in `grid.mesh.leader_label`."""

from grid.mesh import leader_label


class Marking(leader_label.LeaderLabel):
    hold = leader_label.LeaderLabel.ensure

"""The table of traits and the catalog describe the same kinds."""

from forge.catalog import KINDS
from forge.plan.interfaces.resource_kind import SequenceKind
from forge.plan.kinds import TRAITS


def test_every_kind_has_traits_in_the_same_order() -> None:
    assert [kind.KIND for kind in KINDS.values()] == list(KINDS) == list(TRAITS)


def test_traits_refer_only_to_kinds() -> None:
    assert {name for traits in TRAITS.values() for name in (*traits.used_by, *traits.adopted_by)} <= {*KINDS}


def test_kinds_in_a_sequence_implement_its_protocol() -> None:
    implemented = {name for name, kind in KINDS.items() if isinstance(kind, SequenceKind)}
    assert implemented == {name for name, traits in TRAITS.items() if traits.in_sequence}

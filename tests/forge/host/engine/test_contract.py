"""The engine contract on a real Docker."""

import pytest

from forge.host.engine.host import ContainerHost
from tests.forge.host.docker_lab import IMAGE, host, image, make_service, network, owner
from tests.forge.host.engine_contract import EngineContract
from tests.forge.kit.host_contract import free_port, lab, other_owner, program
from tests.kit.docker_engine import installed_docker
from tests.kit.images import python_image

__all__ = [
    "free_port",
    "host",
    "image",
    "installed_docker",
    "lab",
    "make_service",
    "network",
    "other_owner",
    "owner",
    "program",
]

pytestmark = pytest.mark.docker


@pytest.fixture
def engine(docker):
    return docker


class TestContract(EngineContract):
    IN_CI = (
        "test_a_foreign_network_is_observed_and_refused",
        "test_a_foreign_service_is_observed_and_refused",
        "test_a_program_that_does_not_exist_leaves_nothing",
        "test_an_exited_service_reports_its_exit_code",
        "test_a_stopped_service_starts_again_as_it_was_made",
        "test_a_service_that_ignores_sigterm_is_killed_after_the_grace_period",
        "test_log_lines_come_in_order_with_their_stream",
        "test_following_goes_on_over_a_restart_until_it_is_cancelled",
        "test_a_taken_port_is_refused_by_name_and_leaves_nothing",
        "test_a_taken_subnet_names_its_holder",
        "test_probes_answer",
        "test_awkward_values_and_paths_arrive_unchanged",
    )


@pytest.mark.long
class TestInstalledEngine(EngineContract):
    @pytest.fixture
    def engine(self, installed_docker):
        return installed_docker

    @pytest.fixture
    def host(self, engine, tmp_path):
        python_image(engine, IMAGE)
        return ContainerHost(tmp_path / "state", engine)

"""`doctor` counts clusters in its memory estimate, and its advice fits where an image comes from."""

import pytest

from forge.app.doctor import doctor
from forge.host.system import machine
from forge.plan.interfaces.host import EngineMachine
from forge.probes.result import ProbeResult
from tests.forge.kit.fake_host import FakeHost
from tests.forge.kit.fake_lab import HEAD, FakeLab, file

pytestmark = pytest.mark.slow


@pytest.fixture
def lab(tmp_path, monkeypatch):
    monkeypatch.setenv("FORGE_KIND", str(tmp_path / "no-kind"))
    return FakeLab(tmp_path)


def finding(lab, check):
    report = doctor(lab.lab, lab.notes.append, lab.open_host)
    assert report.config_error is None
    return next(one for one in report.findings if one.check == check)


@pytest.mark.parametrize(
    ("runtime", "clusters", "mebibytes"),
    [
        ("docker", "{name: a}, {name: b}, {name: c}", 2400),
        ("docker", "{name: a, nodes: {workers: 2}}", 1400),
        ("docker", "{name: a, kindConfig: {nodes: [{role: control-plane}, {role: worker}]}}", 1100),
        ("docker", "{name: a, driver: existing, context: work}", 0),
        ("embedded", "{name: a}", 300),
    ],
)
def test_memory_counts_cluster_nodes(lab, runtime, clusters, mebibytes):
    lab.write(f"{HEAD.replace('docker', runtime)}  clusters: [{clusters}]\n")
    assert f"about {mebibytes} MiB" in finding(lab, "memory").found


def test_memory_leaves_out_what_already_runs(lab):
    lab.write(file("name: web, args: [sleep]"))
    assert "about 50 MiB" in finding(lab, "memory").found
    lab.up()
    assert "about 0 MiB" in finding(lab, "memory").found


@pytest.mark.parametrize(
    ("origin", "severity"),
    [("build: {context: .}", "ok"), ("pull: never", "error"), ("pull: missing", "warning")],
)
def test_only_an_image_that_can_be_pulled_gets_pull_advice(lab, origin, severity):
    lab.machine.images.clear()
    lab.write(file("name: web") + f"  images: [{{name: 'app:1', {origin}}}]\n")
    (lab.folder / "Containerfile").write_text("FROM scratch")
    found = finding(lab, "images")
    assert (found.severity, "docker pull" in found.fix) == (severity, severity == "warning")


def test_kind_clusters_need_the_kind_command(lab):
    lab.write(HEAD + "  clusters: [{name: a}]\n")
    assert "install kind" in finding(lab, "programs").fix


@pytest.mark.parametrize(
    ("workers", "instances", "severity"),
    [(1, 128, "ok"), (8, 128, "warning"), (8, 512, "ok"), (0, 64, "warning")],
)
def test_the_inotify_limit_must_fit_the_number_of_nodes(lab, monkeypatch, workers, instances, severity):
    monkeypatch.setattr(machine, "sysctl", lambda _: instances)
    lab.write(f"{HEAD}  clusters: [{{name: a, nodes: {{workers: {workers}}}}}]\n")
    assert finding(lab, "inotify").severity == severity


@pytest.mark.parametrize(
    ("fields", "severity"),
    [
        pytest.param("volumes: ['.:/app:ro']", "warning", id="a plain mount"),
        pytest.param("volumes: [{source: ., target: /app, options: [z]}]", "ok", id="a relabelled mount"),
        pytest.param(
            "volumes: ['.:/app'], securityOptions: [label=disable]", "ok", id="an unconfined service"
        ),
        pytest.param("volumes: ['data:/data']", "ok", id="a named volume"),
    ],
)
def test_selinux_is_a_warning_for_mounts_that_it_may_deny(lab, monkeypatch, fields, severity):
    lab.write(f"{HEAD}  volumes: [{{name: data}}]\n  services: [{{name: web, image: app, {fields}}}]\n")
    assert "selinux" not in [one.check for one in doctor(lab.lab, lab.notes.append, lab.open_host).findings]
    monkeypatch.setattr(FakeHost, "has_selinux", lambda _: True)
    found = finding(lab, "selinux")
    assert found.severity == severity
    assert found.found.endswith(": web") == (severity == "warning")


def test_missing_modules_must_also_be_loaded(lab, monkeypatch):
    monkeypatch.setattr(FakeHost, "missing_modules", lambda *_: frozenset({"sch_netem"}))
    lab.write(file("name: web"))
    assert "modprobe -a sch_netem" in finding(lab, "links").fix


def test_a_kernel_that_cannot_refuse_connections_is_a_warning(lab, monkeypatch):
    lab.write(file("name: web"))
    assert finding(lab, "refuse").severity == "ok"
    monkeypatch.setattr(FakeHost, "check_refusals", lambda _: ProbeResult(ok=False, detail="too old"))
    found = finding(lab, "refuse")
    assert (found.severity, found.found.endswith("cannot work: too old")) == ("warning", True)


def test_an_engine_in_a_vm_is_judged_by_the_vm(lab, monkeypatch):
    monkeypatch.setattr(FakeHost, "other_machine", lambda _: EngineMachine(memory=2**30, cgroup=2))
    lab.write(HEAD + "  clusters: [{name: a}, {name: b}]\n")
    memory = finding(lab, "memory")
    assert memory.severity == "warning"
    assert memory.found.startswith("1024 MiB in the engine's machine")
    assert finding(lab, "cgroup").found == "version 2"
    assert "except against programs on this machine" in finding(lab, "refuse").found
    assert finding(lab, "inotify").found.startswith("not checked")

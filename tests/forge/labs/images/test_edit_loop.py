"""After any edits, an `up` that succeeds leaves running containers with the files of a fresh build."""

import json
import random
import shutil
from pathlib import Path

import pytest

from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import read_until, watching
from tests.kind import image as node
from tests.kit import images
from tests.kit.docker_engine import new_name
from tests.kit.repeats import some_of

pytestmark = [pytest.mark.slow, pytest.mark.needs("busybox")]

BASE = "ARG OS\nFROM $OS\nCOPY library /srv/library\n"
APP = """\
ARG BASE
FROM ${BASE} AS dependencies
COPY deps.list /
RUN tr a-z A-Z </deps.list >/installed && ! grep missing /deps.list

FROM ${BASE}
COPY --from=dependencies /installed /srv/installed
COPY . /srv/app
USER 1000
CMD ["sh", "/srv/app/main.sh"]
"""
# It exits some time after its start, as an interpreter does that fails at an import.
CRASHING = "sleep 1.5; echo no such module; exit 1"
LISTING = ("sh", "-c", "find /srv -exec stat -c '%n %a %u' {} + -type f -exec md5sum {} + | sort")


class Application(ForkedForge):
    """Two images, one built on the other. Each edit returns what `up` must fail with, if anything."""

    def create(self, engine, seed, main):
        self.engine = engine
        self.random = random.Random(seed)
        self.main = main
        self.os, self.base, self.image = (f"{self.folder.name}/{name}:dev" for name in ("os", "base", "app"))
        self.put("base/Dockerfile", BASE)
        self.put("app/Dockerfile", APP)
        for edit in (self.pull_os, self.edit_parent, self.mend, self.add_file, self.add_file):
            edit()

    def configure(self, reload=(), **spec):
        rules = {"base": ("library", "/srv/library"), "app": (".", "/srv/app")}

        def build(context, **args):
            source, target = rules[context]
            rule = {"source": source, "target": target, "reload": reload if context == "app" else ()}
            return {"context": context, "args": args, "liveUpdate": [rule]}

        spec["runtime"] = {"provider": "docker"}
        spec["images"] = [
            {
                "name": self.image,
                "build": build("app", BASE=self.base),
                "load": ["all"] * ("clusters" in spec),
            },
            {"name": self.base, "build": build("base", OS=self.os)},
        ]
        head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment"}
        self.put("forge.yaml", json.dumps(head | {"metadata": {"name": self.folder.name}, "spec": spec}))

    def put(self, name, text):
        (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / name).write_text(text)

    def word(self):
        return f"v{self.random.getrandbits(32)}"

    def pull_os(self):
        busybox = Path(shutil.which("busybox"))
        files = {"/bin/busybox": busybox, "/srv/os": self.word().encode(), **images.library_files([busybox])}
        for name in ("sh", "find", "grep", "md5sum", "rm", "sleep", "sort", "stat", "tr"):
            files[f"/bin/{name}"] = b"#!/bin/busybox sh\n" + f'exec busybox {name} "$@"'.encode()
        images.import_tree(self.engine, self.os, images.tar(files), "ENV PATH=/bin")

    def edit_parent(self):
        self.put("base/library", self.word())

    def edit_source(self):
        self.put("app/main.sh", f"# {self.word()}\n{self.main}")

    def edit_dependencies(self):
        self.put("app/deps.list", self.word())

    def add_file(self):
        self.put(f"app/src/{self.word()}/module", self.word())

    def rename_folder(self):
        folder = self.random.choice(sorted((self.folder / "app/src").iterdir()))
        folder.rename(folder.with_name(self.word()))

    def build_elsewhere(self):
        self.engine.run("tag", self.os, self.random.choice([self.base, self.image]))

    def break_source(self):
        self.put("app/main.sh", CRASHING)
        return "no such module"

    def break_build(self):
        self.put("app/deps.list", "missing")
        return "FG0711"

    def mend(self):
        self.edit_source()
        self.edit_dependencies()

    def fresh_listing(self):
        """Build both images with the engine alone, under other names."""
        base, image = f"{self.base}-fresh", f"{self.image}-fresh"
        for tag, context, argument in ((base, "base", f"OS={self.os}"), (image, "app", f"BASE={base}")):
            self.engine.run("build", "--tag", tag, "--build-arg", argument, str(self.folder / context))
        return self.engine.run("run", "--rm", "--network=none", image, *LISTING).split()

    def play(self, edits, listings):
        """Apply the edits in a seeded order, some along with another, and compare after each."""
        for name in self.random.sample(edits, len(edits)):
            self.random.choice([self.add_file, self.rename_folder, lambda: None])()
            failure = getattr(self, name)()
            if failure:
                failed = self("up", check=None)
                assert (failed.returncode != 0, failure in failed.stderr) == (True, True), failed.stderr
                self.mend()
            self("up")
            expected = self.fresh_listing()
            assert "/srv/installed" in expected
            for listing in listings():
                assert listing.split() == expected, name
        assert self.data("plan")["changes"] == []


EDITS = ("edit_source", "edit_dependencies", "edit_parent", "build_elsewhere", "break_build", "pull_os")
WORKER = "exec sleep 9999"
QUICK_TO_STOP = "trap exit TERM; sleep 9999 & wait"
PROBED = {"healthCheck": {"type": "exec", "command": ["sh", "-c", ":"], "interval": "100ms", "retries": 100}}


@pytest.fixture
def app(docker, tmp_path):
    environ = {"XDG_STATE_HOME": str(tmp_path / "xdg"), "FORGE_MIN_UPTIME": "", **docker.environ()}
    app = Application(tmp_path / new_name(), environ, 400)
    yield app
    app("down")


@pytest.mark.long
@pytest.mark.docker
@pytest.mark.parametrize(
    ("seed", "main", "service", "edits"),
    [
        pytest.param(0, QUICK_TO_STOP, PROBED, EDITS[:-1], id="without waits"),
        pytest.param(1, WORKER, {}, (*EDITS, "break_source"), id="a plain worker", marks=pytest.mark.long),
        *(
            pytest.param(seed, QUICK_TO_STOP, PROBED, EDITS * 2, id=f"seed {seed}", marks=pytest.mark.long)
            for seed in some_of((2, 3))
        ),
    ],
)
def test_a_service_has_the_files_of_a_fresh_build(app, docker, seed, main, service, edits):
    app.create(docker, seed, main)
    app.configure(services=[{"name": "worker", "image": app.image, **service}])
    app("up")
    app.play(edits, lambda: [docker.exec(f"{app.folder.name}-worker", LISTING).out])
    app.edit_source()
    assert "live update of" in app("plan").stdout, "every edit was a full build"


@pytest.mark.docker
@pytest.mark.long
def test_saves_leave_the_files_of_a_fresh_build_whether_they_are_copied_or_not(app, docker):
    app.create(docker, 0, QUICK_TO_STOP)
    names = ("web", "worker")
    app.configure(["service/web"], services=[{"name": name, "image": app.image, **PROBED} for name in names])
    edits = ["edit_source", "add_file", "rename_folder"] * 2 + ["edit_parent", "edit_dependencies"]
    with watching(app, "up") as up:
        read_until(up.stderr, "watching for changes")
        for edit in app.random.sample(edits, len(edits)):
            getattr(app, edit)()
            read_until(up.stderr, " s; watching for changes")
            expected = app.fresh_listing()
            for name in names:
                assert docker.exec(f"{app.folder.name}-{name}", LISTING).out.split() == expected, edit


@pytest.mark.docker
@pytest.mark.long
@pytest.mark.parametrize("restart", ["no", "always"])
def test_every_up_fails_while_a_worker_crashes_after_its_start(app, docker, restart):
    app.create(docker, 0, QUICK_TO_STOP)
    app.configure(services=[{"name": "worker", "image": app.image, "restart": restart}])
    app("up")
    log_line = app.break_source()
    for _ in range(2):
        assert log_line in app("up", check=6).stderr


@pytest.mark.docker
@pytest.mark.long
def test_a_new_parent_is_drift_which_the_end_of_a_fault_does_not_apply(app, docker):
    app.create(docker, 0, QUICK_TO_STOP)
    app.configure(services=[{"name": "worker", "image": app.image, **PROBED}])
    app("up")
    (app.folder / ".forge/cache/image-parents.json").unlink()  # as in a lab of an earlier release
    assert app.data("up")["plan"]["changes"] == []
    container = docker.container(f"{app.folder.name}-worker").id
    app("fault", "kill", "worker")
    app.pull_os()
    app("fault", "restore", "--all")
    assert docker.container(f"{app.folder.name}-worker").id == container
    assert "an image that it is built from has changed" in app("status", check=6).stdout


def workload(kind, name, **pod):
    pod["terminationGracePeriodSeconds"] = 1
    spec = {"template": {"metadata": {"labels": {"app": name}}, "spec": pod}}
    if kind != "Job":
        spec["selector"] = {"matchLabels": {"app": name}}
    group = "batch" if kind == "Job" else "apps"
    return {"apiVersion": f"{group}/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


@pytest.mark.kind
@pytest.mark.long
def test_pods_have_the_files_of_a_fresh_build_and_a_job_is_named(app, docker, kind):
    app.env |= kind.env
    app.create(docker, 0, WORKER)
    main = {"name": "main", "image": app.image}
    lister = {"name": "list", "image": app.image, "command": LISTING}
    objects = [
        workload("StatefulSet", "store", containers=[main]),
        workload("Deployment", "web", containers=[main], initContainers=[lister]),
        workload("Job", "migrate", containers=[lister], restartPolicy="Never"),
    ]
    app.put("app.yaml", "\n---\n".join(map(json.dumps, objects)))
    steps = [{"type": "manifest", "path": "app.yaml"}]
    for resource, condition in (("job/migrate", "complete"), ("statefulset/store", "available")):
        steps.append({"type": "wait", "resource": resource, "condition": condition, "timeout": "3m"})
    hook = workload("Job", "hook", containers=[lister], restartPolicy="Never")
    hook["metadata"]["annotations"] = {"helm.sh/hook": "post-install,post-upgrade"}
    app.put("chart/Chart.yaml", "{apiVersion: v2, name: chart, version: 1.0.0}")
    app.put("chart/templates/hook.yaml", json.dumps(hook, indent=1))
    steps.insert(0, {"type": "helm", "release": "hooks", "chart": "./chart"})
    app.configure(
        network={"loadBalancer": {"type": "none"}},
        clusters=[{"name": "a", "nodeImage": node.TAG, "stacks": ["app"]}],
        stacks={"app": {"steps": steps}},
    )

    def kubectl(*arguments):
        return app("cluster", "kubectl", "a", "--", *arguments).stdout

    def listings():
        pods = json.loads(kubectl("get", "pods", "--selector=app=web", "--output=json"))["items"]
        (web,) = (pod["metadata"]["name"] for pod in pods if "deletionTimestamp" not in pod["metadata"])
        yield kubectl("logs", web, "--container=list")
        yield kubectl("exec", web, "--", *LISTING)
        yield kubectl("exec", "store-0", "--", *LISTING)

    app("up")
    app.play((*EDITS, "break_source"), listings)
    assert "Job default/migrate started with an earlier version" in app("up").stderr
    assert "a Helm hook of step/a/app/01-helm started with an earlier" in app("plan").stderr
    replacements = ("--replace=step/a/app/01-helm", "--replace=step/a/app/02-manifest")
    assert "earlier version" not in app("up", *replacements).stderr
    assert kubectl("logs", "job/migrate").split() == app.fresh_listing()

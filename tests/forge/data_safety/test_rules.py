"""Forge deletes data only when told to. Each rule has rows for what it stops, and for what must go on."""

import os
import secrets
import shlex
import sys

import pytest

from tests.forge.data_safety.rule_steps import (
    IMAGE,
    World,
    delete,
    exists,
    file,
    follow,
    go_to,
    in_db,
    kubectl,
    lab,
    move_to,
    outside,
    password,
    path_exists,
    run,
    stops,
)
from tests.forge.kit.compose import compose_environ
from tests.forge.kit.forked_forge import ForkedForge
from tests.kind import fetch
from tests.kit.images import import_tree, python_tree

pytestmark = pytest.mark.slow

UP, DOWN = run("up"), run("down")
PYTHON = shlex.quote(sys.executable)
PUT_ROW = in_db("echo precious >$DATA/row")
HAS_ROW, IS_EMPTY = in_db("cat $DATA/row", "precious"), in_db("[ ! -e $DATA/row ]")
HAS_OWN_FILE = in_db("cat own", "rows")
SAVE_PASSWORD = in_db("echo $PW >$DATA/pw")
PASSWORD_FITS = in_db('[ "$PW" = "$(cat $DATA/pw)" ]')
NO_STATE = path_exists(".forge", is_there=False)


def db(*, keep=None, secret=False, job=None, build=None, **fields):
    """A lab whose service `db` mounts the volume `data`."""
    service = {
        "name": "db",
        "image": IMAGE,
        "args": ["sh", "-c", 'trap "exit 0" TERM; sleep 600 & wait'],
        "env": {"DATA": "/data"},
        "volumes": ["data:/data"],
        "secrets": {"PW": "pw"} if secret else {},
    }
    services = [service | fields]
    if job:
        first = service | {"name": "createdb", "args": ["sh", "-c", job], "job": True}
        services = [first, service | {"dependsOn": [{"name": "createdb", "condition": "completed"}]}]
    volume = {"name": "data"} if keep is None else {"name": "data", "keep": keep}
    inputs = [{"name": "STAGE", "default": "dev", "secret": False}, {"name": "TOKEN", "default": "none"}]
    images = [{"name": IMAGE, "process": []} | ({"build": build} if build else {})]
    return lab(
        images=images, services=services, volumes=[volume], secrets=[{"name": "pw"}] * secret, inputs=inputs
    )


def migrated(server="sleep 600 & wait", test="true"):
    """A lab whose service `tests` needs the server `db`, and a job that mounts the folder `schema`."""

    def service(name, script, **fields):
        return {
            "name": name,
            "image": IMAGE,
            "args": ["sh", "-c", f'trap "exit 0" TERM; {script}', "/shared"],
            **fields,
        }

    shared = {"source": "shared", "target": "/shared"}
    needs = [{"name": "db"}, {"name": "migrate", "condition": "completed"}]
    services = [
        service("db", server, volumes=[shared]),
        service("migrate", "true", job=True, volumes=[{"source": "schema", "target": "/schema"}]),
        service("tests", test, autoStart=False, dependsOn=needs, volumes=[shared]),
    ]
    return file("schema/1.sql", "one"), file("shared/.keep", ""), lab(services=services), UP


def composed(server="sleep 600 & wait", test="true"):
    """The lab of `migrated` as a Compose file, in which `tests` and the job have a profile."""

    def service(script, **fields):
        return {"image": IMAGE, "command": ["sh", "-c", f'trap "exit 0" TERM; {script}'], **fields}

    needs = {
        "db": {"condition": "service_started"},
        "migrate": {"condition": "service_completed_successfully"},
    }
    services = {
        "db": service(server, volumes=["./shared:/shared"]),
        "migrate": service("true", profiles=["test"], volumes=["./app:/app"]),
        "tests": service(test, profiles=["test"], depends_on=needs, volumes=["./shared:/shared"]),
    }
    head = {"apiVersion": "forge.praxis.dev/v1alpha1", "kind": "Environment", "metadata": {"name": "NAME"}}
    return (
        file("app/migrations/1.py", "one"),
        file("shared/.keep", ""),
        file("compose.yaml", {"services": services}),
        file("forge.yaml", head | {"include": ["compose.yaml"]}),
        UP,
    )


def stack(*steps, other=(), **cluster):
    """A lab whose cluster `dev` runs the stack `first`, with the steps in *other*, and then `app`."""
    stacks = {"first": {"steps": [*other, setting("first")]}, "app": {"steps": [*steps]}}
    return lab(clusters=[{"name": "dev", "stacks": ["first", "app"], **cluster}], stacks=stacks)


def existing(*steps, other=()):
    return stack(*steps, other=other, driver="existing", context="real")


def setting(name, level="info"):
    return {"type": "configmap", "name": f"NAME-{name}", "namespace": "default", "data": {"level": level}}


def seed(word):
    return {"type": "exec", "command": ["sh", "-c", f"touch seeded; : {word}"], "undo": ["touch", "undone"]}


def command(text):
    return {"type": "exec", "command": text.split()}


def helm(**fields):
    step = {"type": "helm", "release": "app", "chart": "chart", "namespace": "NAME", "awaitReady": False}
    return step | fields


def kustomization(**values):
    charts = [{"name": "chart", "releaseName": "app", "valuesInline": values}]
    content = {"namespace": "NAME", "helmCharts": charts}
    return file("base/kustomization.yaml", content)


def kustomize(**fields):
    return {"type": "kustomize", "path": "base"} | fields


def claim(name):
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Mi"}}}
    metadata = {"name": name, "namespace": "NAME"}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}


def chart(data, *, with_claim=True, folder="chart"):
    secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: db}\nstringData:\n"
    return (
        file(f"{folder}/Chart.yaml", "{apiVersion: v2, name: app, version: 1.0.0}"),
        file(f"{folder}/values.yaml", "{}"),
        file(f"{folder}/templates/secret.yaml", secret + data),
        file(f"{folder}/templates/claim.yaml", claim("rows") if with_claim else ""),
    )


NAMESPACE = file("ns.json", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "NAME"}})
MANIFEST = {"type": "manifest", "path": "ns.json"}
RANDOM = "  pw: {{ .Values.pw | default (randAlphaNum 16) | quote }}\n"
KEPT = (
    '  old: {{ dig "data" "old" "" (lookup "v1" "Secret" "NAME" "db") | b64dec | default (randAlpha 9) }}\n'
)
CERTIFICATE = '  {{ $ca := genCA "ca" 1 }}\n  crt: {{ quote $ca.Cert }}\n  key: {{ quote $ca.Key }}\n'
LONE_KEY = '  key: {{ genPrivateKey "ecdsa" | quote }}\n'
STATEFUL_SET = {
    "apiVersion": "apps/v1",
    "kind": "StatefulSet",
    "metadata": {"name": "db", "namespace": "NAME"},
    "spec": {
        "replicas": 0,
        "selector": {"matchLabels": {"app": "db"}},
        "template": {
            "metadata": {"labels": {"app": "db"}},
            "spec": {"containers": [{"name": "c", "image": "i"}]},
        },
        "volumeClaimTemplates": [{"metadata": {"name": "rows"}, "spec": claim("rows")["spec"]}],
    },
}
BY_HAND = "create secret generic by-hand -n NAME --from-literal=a=b"
BY_STEP = command("kubectl create secret generic by-step -n NAME --from-literal=a=b")
IN_DB = f"{PYTHON} -m forge exec -T db sh -c"
WIPES = f"{IN_DB} '[ ! -e $DATA/row ] && : >$DATA/fixture'"
TEST_FILE = f"""\
import shlex, subprocess
def test_it(lab):
    subprocess.run(shlex.split({WIPES!r}), check=True)
    lab.down()
    lab.up()
    subprocess.run(shlex.split({WIPES!r}), check=True)
"""
IS_UNCHANGED = (UP, in_db("cd $DATA; echo *", "row"))


def with_helm_3(world):
    """kubectl 1.34 and older cannot run helm 4."""
    world.forge.env["PATH"] = f"{fetch.helm_3()}:{world.forge.env['PATH']}"


def on_auto(world):
    world.forge.env["FORGE_RUNTIME"] = ""


def with_podman_docker(world):
    stand_in = world.forge.folder / "bin/docker"
    stand_in.parent.mkdir()
    stand_in.write_text('#!/bin/sh\n[ "$1" = --version ] || exit 125\necho podman version 5.8.2\n')
    stand_in.chmod(0o755)
    world.forge.env["PATH"] = f"{stand_in.parent}:{os.environ['PATH']}"


def create_claim(name, **labels):
    def step(world):
        manifest = claim(name)
        manifest["metadata"]["labels"] = labels
        file("by-hand.json", manifest)(world)
        world.kubectl(f"create -f {world.forge.folder}/by-hand.json")

    return step


# fmt: off
BACK_TO_KEPT_DATA = (
    db(), UP, PUT_ROW, DOWN, run(f"test --keep -- {WIPES}"), *IS_UNCHANGED, run("status"),
    run("plan --detailed-exitcode"), DOWN, *IS_UNCHANGED, run("down -v"), NO_STATE,
)
WORKER = (file("worker.sh", "exec sleep 600"), lab(services=[{"name": "worker", "command": "sh worker.sh"}]), UP)
LOST_STATE = (
    db(), UP, delete(".forge/state.json"), db(env={"A": "b"}), stops("status", "service/db", code=6),
    DOWN, run("status", says="not up"), UP,
)
ON_EMBEDDED = {
    "status judges processes whose state is lost, but no kept volume": LOST_STATE,
    "a dropped Namespace needs the flag, which plan says": (
        NAMESPACE, stack(MANIFEST), UP, stack(setting("b")), run("plan", says="up --delete-data`"),
        stops("up --wait", "FG0874", "the data in Namespace NAME", "up --wait --delete-data`"),
        exists("configmap", "NAME-b", False, "default"), exists("namespace", "NAME"),
        follow("--delete-data"), exists("namespace", "NAME", False),
    ),
    "a dropped ConfigMap, an edited undo and a delete step need none": (
        NAMESPACE, stack(MANIFEST, seed("a"), setting("b")), UP,
        stack(MANIFEST, {"type": "delete", "path": "ns.json"}, seed("b")), UP,
        path_exists("undone"), exists("namespace", "NAME", False), exists("configmap", "NAME-b", False, "default"),
    ),
    "a removed step's undo and a removed cluster need it, and --replace is consent": (
        stack(seed("a")), UP, stack(setting("b")), stops("up", "undo command"), path_exists("undone", False),
        lab(), stops("up", "all data in the cluster"),
        stack(setting("b")), run("up --replace cluster/dev"), path_exists("undone"),
    ),
    "a lost fingerprint key runs no undo command": (
        stack(seed("a")), UP, delete(".forge/fingerprint.key"), stops("up", "undo command"), path_exists("undone", False),
    ),
    "a lost key needs it, and the command repeats no secret input": (
        db(secret=True), UP, db(),
        stops("up --set STAGE=ci --set TOKEN=hunter2", "up --set STAGE=ci --set TOKEN=... --delete-data`"),
        run("up --delete-data"), path_exists(".forge/secrets/pw", False),
    ),
    "an edited process keeps its own files, also through a failed start": (
        db(), UP, in_db("echo rows >own"), db(env={"A": "b"}), UP, HAS_OWN_FILE,
        db(args=["no-such-program"]), stops("up", code=1), db(), UP, HAS_OWN_FILE,
        run("up --replace service/db"), in_db("[ ! -e own ]"),
    ),
    "a process loses them only with the flag": (
        db(), UP, in_db("mkdir state; echo rows >state/own"),
        db(volumes=["data:/state"]), stops("up", "/state/own"), db(name="renamed"), stops("up", "/state/own"),
        follow("--delete-data"), path_exists(".forge/runtime/db", False),
    ),
    "down keeps a volume with its secret, and down -v deletes both": (
        db(secret=True), UP, PUT_ROW, SAVE_PASSWORD, DOWN, run("status", says="not up"), UP, HAS_ROW, PASSWORD_FITS,
        DOWN, run("down -v"), NO_STATE,
    ),
    "down -v deletes a volume that has left forge.yaml, or has moved": (
        db(), UP, lab(), UP, DOWN, run("down -v"), NO_STATE, db(), UP, DOWN, move_to("moved"), run("down -v"), NO_STATE,
    ),
    "keep: true protects from down -v": (db(keep=True), UP, PUT_ROW, run("down -v"), UP, HAS_ROW),
    "keep: false lets down delete": (db(keep=False), UP, PUT_ROW, DOWN, NO_STATE),
    "test leaves kept data, its secret and its inputs alone": (
        db(secret=True), run("up --set STAGE=mine"), PUT_ROW, SAVE_PASSWORD, DOWN, run(f"test --set TOKEN=t -- {WIPES}"),
        run("up", says="earlier --set: STAGE "), PASSWORD_FITS, in_db("rm $DATA/pw"), *IS_UNCHANGED,
        run("down -v"), NO_STATE,
    ),
    "so does pytest, also if a test restarts the lab": (
        db(), UP, PUT_ROW, DOWN, file("test_it.py", TEST_FILE), outside(sys.executable, "-m", "pytest", "-q"),
        *IS_UNCHANGED, run("down -v"), NO_STATE,
    ),
    "so does a sweep": (
        db(), UP, PUT_ROW, DOWN, stops("fault sweep --command=false --recovery=100ms", "FG0940", "started empty: data", code=6), IS_EMPTY, DOWN,
        *IS_UNCHANGED,
    ),
    "test uses a volume with keep: true": (db(keep=True), UP, PUT_ROW, DOWN, run(f"test -- {IN_DB} 'cat $DATA/row'")),
    "down keeps the volumes of a lab that tests left, if they have their usual names": (
        db(), run("test --keep -- true"), PUT_ROW, DOWN, UP, HAS_ROW,
    ),
    "up moves a lab that tests left to the kept data": BACK_TO_KEPT_DATA,
    "so does up SERVICE, but not a restart": (
        db(), UP, PUT_ROW, DOWN, run("test --keep -- true"), run("service restart db"), IS_EMPTY,
        run("up db --dry-run", says="replace"), run("up db"), HAS_ROW, in_db("echo later >$DATA/row"), DOWN,
        UP, in_db("cat $DATA/row", "later"), run("down -v"), NO_STATE,
    ),
    "a job that fails on kept data names down -v": (
        db(job="[ ! -e $DATA/made ] && touch $DATA/made"), UP, DOWN,
        stops("up", "down -v`", code=6), stops("up", "down -v`", code=6), follow("down -v"), UP,
    ),
    "a rotated secret stops up, which has a way on": (
        db(secret=True), UP, PUT_ROW, delete(".forge/secrets/pw/value"), stops("up", "FG0879", "secret/pw"),
        follow("--take-over"), HAS_ROW, UP,
    ),
    "a command does not run without a variable that only .env has": (
        db(), UP, file(".env", "export URL=db://test\n"), stops("exec -e URL db true", "FG0881"), run("exec -e OTHER db true"),
    ),
    "test stops on edited code outside git, and the printed restart ends that": (
        *WORKER, file("worker.sh", "exec sleep 601"), stops("test -- true", "FG0945", "worker.sh", code=6),
        follow("restart"), run("test -- true"),
    ),
    "new documents and data stop nothing, nor does an edit that is ignored": (
        *WORKER, file("README.md", "#"), file("rows.csv", "1"), run("test -- true"),
        file("worker.sh", "exec sleep 601"), run("test --ignore-edits -- true"),
    ),
    "test stops on an edited migration until it is accepted, and on a new one until its job has run": (
        *migrated(), file("schema/1.sql", "two"), stops("test --service tests", "FG0945", "schema/1.sql", "the files that migrate must run for", code=6),
        run("service start migrate"), stops("test --service tests", "FG0945", "down -v`", code=6),
        run("test --accept-migrations --service tests"), run("test --service tests"),
        file("schema/2.sql", "new"), stops("test -- true", "FG0945", "schema/2.sql", code=6), run("test --ignore-edits -- true"),
    ),
    "a migration that is saved unchanged stops nothing, nor does another mounted file": (
        *migrated(), file("schema/1.sql", "one"), file("schema/report.txt", "ok"), run("test --service tests"),
    ),
    "a test fails if its server has died": (
        *migrated(server='until [ -e "$0"/die ]; do sleep 0.05; done; exit 3', test=': >"$0"/die; sleep 2'),
        stops("test --service tests", "FG0940", "service/db exited with 3", code=6),
    ),
    "auto does not skip a build because the chosen engine is down": (
        on_auto, file("Dockerfile", "broken"), db(build={"context": "."}), run("status"), run("plan"),
        stops("up", "FG0301", "DOCKER_HOST", code=7), stops("test -- true", "FG0301", code=7), NO_STATE,
        run("up --runtime embedded"), run("test -- true"), DOWN, db(), run("up", says="runtime: embedded"),
    ),
    "a docker command that runs Podman is not an engine that is down": (
        on_auto, with_podman_docker, file("Dockerfile", "broken"), db(build={"context": "."}),
        stops("up", "FG0301", "--runtime podman", code=7), NO_STATE,
    ),
    "a secret that the user writes is their choice": (
        db(secret=True), UP, DOWN, file(".forge/secrets/pw/value", "mine"), UP, in_db("echo $PW", "mine"),
    ),
}
ON_DOCKER = {
    "status judges containers whose state is lost, but no kept volume": LOST_STATE,
    "a test service with a Compose profile stops on a new migration": (
        *composed(), run("test --service tests"), file("app/views.txt", "#"), run("test --service tests"),
        file("app/migrations/2.py", "two"), stops("test --service tests", "FG0945", "migrations/2.py", code=6),
        run("service start migrate"), run("test --service tests"),
    ),
    "and fails if its server has died": (
        *composed(server="until [ -e /shared/die ]; do sleep 0.05; done; exit 3", test=": >/shared/die; sleep 2"),
        stops("test --service tests", "FG0940", "service/db exited with 3", code=6),
    ),
    "a container's own files need no flag": (
        db(), UP, in_db("echo rows >/own"), db(env={"A": "b"}), UP, in_db("[ ! -e /own ]"),
    ),
    "test gets a volume of its own, also in a second folder": (
        db(secret=True), UP, PUT_ROW, DOWN, run(f"test -- {WIPES}"), go_to("second"), run(f"test -- {WIPES}"), NO_STATE,
        go_to("first"), run("test --runtime embedded -- true"), *IS_UNCHANGED,
    ),
    "up moves a lab that tests left to the kept volume": BACK_TO_KEPT_DATA,
    "a clone does not get the wrong password, even after a test": (
        db(secret=True), UP, PUT_ROW, DOWN, delete(".forge"), run("test -- true"), stops("up", "FG0879"),
        go_to("clone"), delete("../first"), stops("up", "FG0879", "volume/data"), follow("down -v"), UP, IS_EMPTY,
    ),
    "a fresh checkout without a secret reuses its volume": (
        db(), UP, PUT_ROW, DOWN, go_to("clone"), delete("../first"), UP, HAS_ROW,
    ),
    "another folder's volume can be taken over, with its password": (
        db(secret=True), UP, SAVE_PASSWORD, DOWN, go_to("second"), stops("up", "FG0879", "--name"),
        follow("up --take-over"), PASSWORD_FITS, DOWN, go_to("first"), stops("up", "FG0879", "/second"),
        go_to("second"),
    ),
    "or deleted, but not by a plain down -v": (
        db(), UP, PUT_ROW, DOWN, go_to("second"), run("down -v"), stops("up", "FG0879"), follow("down -v"), UP, IS_EMPTY,
    ),
}
ON_A_CLUSTER = {
    "helm does not replace a password, and other stacks take edits": (
        *chart(RANDOM), existing(setting("a"), helm()), UP, password(),
        existing(setting("a"), helm(), other=[setting("other")]), UP, password(is_same=True),
        existing(setting("a", "debug"), helm(), other=[setting("other")]),
        stops("up", "FG0880", "pw in Secret NAME/db", "mayRegenerate: [pw]"), stops("up", "FG0880"),
        password(is_same=True),
    ),
    "the flag goes on once": (
        *chart(RANDOM), existing(helm()), UP, password(), existing(helm(values={"a": 1})), stops("up", "FG0880"),
        follow("--delete-data"), password(is_same=False), existing(helm(values={"a": 2})), stops("up", "FG0880"),
    ),
    "such a release survives stop and start": (
        *chart(RANDOM), existing(helm()), UP, password(), run("stop"), UP, password(is_same=True),
    ),
    "a key may be listed or set on purpose": (
        *chart(RANDOM), existing(helm()), UP, password(),
        existing(helm(mayRegenerate=["db/pw"])), UP, password(is_same=False),
        existing(helm(values={"pw": "chosen"})), UP, password(is_same=False),
    ),
    "a certificate and its key do not count": (
        *chart(CERTIFICATE), existing(helm()), UP, password(), existing(helm(values={"a": 1})), UP, password(is_same=False),
    ),
    "a key without a certificate does": (
        *chart(LONE_KEY), existing(helm()), UP, existing(helm(values={"a": 1})), stops("up", "FG0880"),
    ),
    "nothing counts without a claim": (
        *chart(RANDOM, with_claim=False), existing(helm()), UP, existing(helm(values={"a": 1})), UP,
    ),
    "a claim that down has left gets no new password": (
        *chart(RANDOM, with_claim=False), file("chart/templates/set.yaml", STATEFUL_SET), existing(helm()), UP,
        create_claim("rows-db-0", app="db"), DOWN, stops("up", "FG0880", "was not installed", "rows-db-0"),
        exists("secret", "db", False), follow("delete persistentvolumeclaim"), UP,
        create_claim("rows-db-0", app="db"), DOWN, existing(helm(values={"pw": "pinned"})), UP,
    ),
    "nor does one whose Secret is gone, but a new key and a prepared claim need no flag": (
        kubectl("create namespace NAME"), create_claim("rows-db-0"), *chart(KEPT, with_claim=False),
        file("chart/templates/set.yaml", STATEFUL_SET), existing(helm()), UP,
        *chart(KEPT + RANDOM, with_claim=False), UP, kubectl("delete secret db -n NAME"),
        stops("up", "FG0880", "old value is gone"), follow("--delete-data"), exists("secret", "db"),
    ),
    "nor does a claim that a kustomization has left": (
        with_helm_3, kubectl("create namespace NAME"), *chart(RANDOM, with_claim=False, folder="base/charts/chart"),
        file("base/charts/chart/templates/set.yaml", STATEFUL_SET), kustomization(a=1), existing(kustomize()), UP,
        create_claim("rows-db-0", app="db"), DOWN, stops("up", "FG0880"), follow("delete persistentvolumeclaim"), UP,
    ),
    "kustomize does not replace a password either": (
        with_helm_3, NAMESPACE, *chart(RANDOM, folder="base/charts/chart"), kustomization(a=1), existing(MANIFEST, kustomize()), UP, password(), UP, run("status"),
        existing(MANIFEST, kustomize(), other=[setting("other")]), UP, run("stop"), UP, run("status"),
        exists("pvc", "rows"), password(is_same=True),
        kustomization(a=2), stops("up", "FG0880", "pw in Secret NAME/db", "valuesInline"), stops("up", "FG0880"),
        password(is_same=True), follow("--delete-data"), password(is_same=False),
        existing(MANIFEST, kustomize(mayRegenerate=["pw"])), UP, password(is_same=False),
        kustomization(pw="chosen"), existing(MANIFEST, kustomize()), UP, password(is_same=False),
    ),
    "but does without a claim": (
        with_helm_3, NAMESPACE, *chart(RANDOM, with_claim=False, folder="base/charts/chart"), kustomization(a=1), existing(MANIFEST, kustomize()), UP, password(),
        kustomization(a=2), UP, password(is_same=False),
    ),
    "down keeps a Namespace with a Secret made by hand, without the lab's objects": (
        NAMESPACE, existing(MANIFEST, BY_STEP, setting("a") | {"namespace": "NAME"}), UP, kubectl(BY_HAND),
        run("down", says="keeping Namespace NAME: it holds Secret NAME/by-hand"), exists("secret", "by-hand"),
        exists("secret", "by-step", False), exists("configmap", "NAME-a", False), UP,
    ),
    "and one with a claim": (
        NAMESPACE, existing(MANIFEST), UP, create_claim("theirs"), existing(MANIFEST, BY_STEP), UP,
        run("down", says="keeping Namespace NAME"), exists("pvc", "theirs"),
    ),
    "but not for what its steps and StatefulSets made": (
        NAMESPACE, file("set.json", STATEFUL_SET), existing(MANIFEST, BY_STEP, {"type": "manifest", "path": "set.json"}),
        UP, create_claim("rows-db-0"), run("status"), DOWN, exists("namespace", "NAME", False),
    ),
}
# fmt: on
RULES = [
    *(pytest.param("embedded", steps, id=rule) for rule, steps in ON_EMBEDDED.items()),
    *(pytest.param("docker", steps, id=rule, marks=pytest.mark.docker) for rule, steps in ON_DOCKER.items()),
    *(
        pytest.param("cluster", steps, id=rule, marks=pytest.mark.apiserver)
        for rule, steps in ON_A_CLUSTER.items()
    ),
]


@pytest.fixture
def world(request, tmp_path):
    env = {"FORGE_RUNTIME": "embedded", "DOCKER_HOST": f"unix://{tmp_path}/no-engine"}
    engine = cluster = None
    if request.param == "docker":
        engine = request.getfixturevalue("docker")
        if engine.image_id(IMAGE) is None:
            import_tree(engine, IMAGE, python_tree())
        env = {"FORGE_RUNTIME": "docker", "DOCKER_HOST": f"unix://{engine.socket_path}"}
        env |= compose_environ(tmp_path / "client")
    elif request.param == "cluster":
        cluster = request.getfixturevalue("control_plane")
        env |= cluster.env
    env |= dict.fromkeys(("XDG_STATE_HOME", "XDG_CACHE_HOME"), str(tmp_path / "xdg"))
    made = World(ForkedForge(tmp_path / "first", env, 180), f"r{secrets.token_hex(4)}", cluster)
    made.forge.folder.mkdir()
    yield made
    made.forge("down", "-v")
    if engine:
        assert engine.run("volume", "ls", "--quiet", f"--filter=name={made.name}").split() == []


@pytest.mark.parametrize(("world", "steps"), RULES, indirect=["world"])
def test_rule(world, steps):
    for number, step in enumerate(steps, 1):
        try:
            step(world)
        except AssertionError as failure:
            failure.add_note(f"in step {number}")
            raise

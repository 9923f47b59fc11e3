"""The page in real Chromium, on an embedded lab that other processes change. The tests share the lab, in order."""

import os
import signal
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml
from kubernetes.client import AppsV1Api, CoreV1Api

from forge.api import Lab, open_lab
from tests.forge.kit.forked_forge import ForkedForge
from tests.forge.kit.praxis_forge import processes_left
from tests.forge.ui.browser import Tab, chromium

pytestmark = [pytest.mark.apiserver, pytest.mark.needs("chromium")]

MARKUP = "<img src=x onerror=alert(1)></pre><script>alert(2)</script>"
LAB = """\
apiVersion: forge.praxis.dev/v1alpha1
kind: Environment
metadata: {name: shop}
spec:
  runtime: {provider: embedded}
  network:
    loadBalancer: {type: metallb}
    links: [{between: [east, web], delay: 40ms}]
  images: [{name: "sh:1", process: []}]
  secrets: [{name: key, encoding: hex}]
  clusters: [{name: east, stacks: [app]}]
  stacks:
    app:
      steps: [{type: manifest, path: app.yaml}]
  services:
    - name: web
      image: "sh:1"
      network: environment
      args: [sh, -c, 'echo "$WORD $KEY"; exec tail -f $0', /lab/lines]
      env: {WORD: k3J9x0QpL7vT2}
      secrets: {KEY: key}
      volumes: [{source: shared, target: /lab}]
      healthCheck: {type: exec, command: [test, -e, /lab/ready], interval: 400ms, retries: 300}
"""
CART = "east/default/deployment/cart"


def deployment(name, script="exec sleep 3600", image="sh:1", **container):
    pod = {"containers": [{"name": "main", "image": image, "command": ["sh", "-c", script], **container}]}
    template = {"metadata": {"labels": {"app": name}}, "spec": {"terminationGracePeriodSeconds": 1, **pod}}
    spec = {"replicas": 1, "selector": {"matchLabels": {"app": name}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}


def item(item_id):
    return f'#map button[data-key="{item_id}"]'


def button(action):
    return f'#inspector [data-action^="{action}"]'


@dataclass
class Scene:
    folder: Path
    forge: ForkedForge
    lab: Lab
    tab: Tab
    url: str
    server_pid: int


@contextmanager
def showing(folder, tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch, chromium(tmp_path_factory.mktemp("profile")) as tab:
        patch.setenv("XDG_STATE_HOME", str(tmp_path_factory.mktemp("xdg")))
        forge = ForkedForge(folder, timeout_s=600)
        try:
            with forge.running("ui") as server, open_lab(folder) as lab:
                url = server.stdout.readline().strip()
                tab.open(url)
                yield Scene(folder, forge, lab, tab, url, server.pid)
                server.terminate()
                assert server.wait(60) == 0
                assert "Traceback" not in server.stderr.read()
                tab.sees("#notices", "does not answer")
        finally:
            forge("down")
        assert tab.errors == []
    assert processes_left(folder) == {}
    assert not (folder / ".forge").exists()


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    folder = tmp_path_factory.mktemp("shop")
    secret = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": "db"},
        "stringData": {"W": "battery-staple"},
    }
    cart = deployment(
        "cart", f"echo '{MARKUP}' got $W; exec sleep 3600", envFrom=[{"secretRef": {"name": "db"}}]
    )
    (folder / "app.yaml").write_text(yaml.safe_dump_all([secret, cart, deployment("till")]))
    (folder / "forge.yaml").write_text(LAB)
    (folder / "shared").mkdir()
    (folder / "shared/lines").write_text(f"{MARKUP}\n")
    with showing(folder, tmp_path_factory) as found:
        tab = found.tab
        tab.sees("#notices", "The lab is down")
        tab.sees(item("cluster/east"), "not created")
        with found.forge.running("up") as up:
            tab.sees("#run li[data-key='service/web']", "create")
            tab.sees(item("service/web"), "starting")
            assert 0 < tab.value("document.querySelector('progress').position") < 1
            (folder / "shared/ready").touch()
            assert up.wait(120) == 0, up.stderr.read()
        tab.misses("progress")
        yield found


def test_the_map_shows_what_another_process_has_created(scene):
    for one in ("cluster/east", CART, "service/web"):
        scene.tab.sees(item(one), "healthy")
    scene.tab.sees(item("link/east:web"), "40 ms")
    scene.tab.sees("#timeline .is-healthy", "up")
    assert scene.tab.value("location.hash") == ""


def test_logs_follow_as_text_without_secrets(scene):
    tab = scene.tab
    tab.click(item("service/web"))
    tab.sees("#log", MARKUP)
    with (scene.folder / "shared/lines").open("a") as lines:
        lines.write("a later line\n")
    tab.sees("#log", "a later line")
    assert tab.text("#log").startswith("*** ***\n")
    tab.click(item(CART))
    tab.sees("#log", f"{MARKUP} got ***")
    tab.sees("#inspector .events", "Deployment cart")
    assert tab.value("document.querySelectorAll('img, script').length") == 2
    assert "TypeError" in tab.value("try { document.body.innerHTML = '<b>' } catch (error) { error.name }")
    tab.errors.clear()


def test_the_merged_log_is_searched_after_masking(scene):
    tab = scene.tab
    tab.click("#merge")
    tab.sees("#log", " | a later line")
    tab.sees("#log", "east/cart-")
    assert "battery-staple" not in tab.text("#log")
    tab.press(*"later")
    tab.sees("#log mark", "later")
    assert MARKUP not in tab.text("#log")
    tab.click("#merge")
    tab.press(*"horse")
    tab.sees("#log", "No line matches.")
    tab.click('#inspector [data-select=""]')
    tab.misses("#log")


def test_a_failing_workload_with_markup_in_its_name_is_explained(scene):
    tab, apps, image = scene.tab, AppsV1Api(scene.lab.kube("east")), "<img/src=x/onerror=alert(1)>"
    apps.create_namespaced_deployment("default", deployment("odd", image=image))
    tab.sees(item("east/default/deployment/odd"), "failing")
    tab.click(item("east/default/deployment/odd"))
    tab.sees("#inspector .heading", "Image")
    tab.sees('#inspector [data-key="About"]', image)
    tab.sees("#timeline .is-failing", "odd")
    assert tab.value("document.images.length") == 1
    apps.delete_namespaced_deployment("odd", "default")
    tab.misses(item("east/default/deployment/odd"))


def test_a_fault_is_injected_and_restored_by_keyboard(scene):
    tab = scene.tab
    tab.open(scene.url)
    tab.sees(item(CART))
    tab.press("/", "Tab", "Tab")
    assert tab.focused == "cluster/east"
    tab.press("ArrowDown", "Enter")
    tab.sees("#inspector", f"praxis-forge fault stop {CART}")
    tab.press("d", "Tab", "Tab", "Tab")
    assert tab.focused == "action stop"
    tab.press("Enter")
    tab.sees(item(CART), "faulted")
    assert [str(fault) for fault in scene.lab.fault.active()] == [f"fault stop {CART}"]
    tab.sees(f"{button('restore')}:not([aria-disabled])")
    assert tab.focused == "inspector"
    tab.press("Tab", "Tab", "Enter", "Escape")
    assert tab.focused == CART
    tab.sees(item(CART), "healthy")
    tab.sees("#timeline .is-faulted", "restored")
    assert tab.focused == CART


def test_a_link_takes_faults_and_shows_those_of_a_command(scene):
    tab = scene.tab
    tab.click(item("link/east:web"))
    tab.choose('[data-choice="by"]', "80ms")
    tab.sees("#inspector", "praxis-forge fault delay cluster/east --by 80ms --peer service/web")
    tab.click(button("delay"))
    tab.sees(item("link/east:web"), "faulted, 120 ms")
    tab.misses("[aria-disabled]")
    tab.choose('[data-choice="direction"]', "in")
    tab.sees("#inspector", "--percent 10 --peer service/web --direction in")
    tab.click(button("loss"))
    tab.sees(item("link/east:web"), "120 ms / 120 ms, 10% loss")
    tab.misses("[aria-disabled]")
    scene.forge("fault", "partition", "east")
    tab.sees(item("cluster/east"), "partitioned")
    tab.sees(item("link/east:web"), "cut")
    tab.sees("#timeline", "fault partition cluster/east")
    tab.click('#inspector [data-select=""]')
    tab.sees("#inspector", "praxis-forge fault restore --all")
    tab.click(button("restore"))
    tab.sees(item("link/east:web"), "healthy, 40 ms")
    tab.misses("#map .is-faulted")


def test_a_timed_network_fault_marks_its_target_and_has_its_restore_above_the_log(scene):
    tab = scene.tab
    tab.click(item("service/web"))
    tab.choose('[data-key="Network faults"] [data-choice="duration"]', "5m")
    tab.click(button("partition"))
    tab.sees(item("service/web"), "faulted, partitioned")
    tab.sees("#totals", "1 fault")
    tab.sees("#timeline .is-faulted", "min left")
    tab.misses("[aria-disabled]")
    tab.until("document.querySelector('.restore')?.getBoundingClientRect().top >= inspector.offsetTop - 1")
    tab.click('[data-key="Faults"] .restore')
    tab.misses("#totals .is-faulted")
    tab.misses("[aria-disabled]")
    tab.sees("#inspector .events", "fault partition:web restored")
    tab.click(item(CART))
    tab.click("#timeline .is-faulted")
    tab.sees("#inspector h2", "web")
    tab.open(scene.url)
    tab.sees("#inspector h2", "web")


@pytest.mark.parametrize("width", [390, 1280])
def test_no_name_is_cut(scene, width):
    name = "a-gateway-in-front-of-the-providers"
    ports = [{"port": 8443}]
    body = {
        "metadata": {"name": name},
        "spec": {"type": "LoadBalancer", "ports": ports, "selector": {"app": "cart"}},
    }
    services = CoreV1Api(scene.lab.kube("east"))
    services.create_namespaced_service("default", body)
    scene.tab.resize(width, 800)
    try:
        scene.tab.sees(item(f"east/default/service/{name}"))
        assert scene.tab.value("document.querySelector('.entry > span').offsetWidth") > 170
        assert scene.tab.value("map.scrollWidth <= map.clientWidth")
        spans = "[...document.querySelectorAll('#map .tile > span')]"
        assert scene.tab.value(
            f"{spans}.every(one => one.clientWidth > 20 && one.scrollWidth <= one.clientWidth)"
        )
    finally:
        scene.tab.resize(1440, 900)
        services.delete_namespaced_service(name, "default")
    scene.tab.misses(item(f"east/default/service/{name}"))


def test_a_failing_service_still_names_its_network_fault(scene):
    ready = scene.folder / "shared/ready"
    with scene.lab.fault.partition("web", peers="east"):
        ready.unlink()
        try:
            scene.tab.sees(item("service/web"), "failing, unhealthy, partitioned")
        finally:
            ready.touch()
    scene.tab.sees(item("service/web"), "healthy, running")
    scene.tab.misses("#totals .is-faulted")


def test_a_server_that_stops_answering_greys_the_page(scene):
    os.kill(scene.server_pid, signal.SIGSTOP)
    try:
        scene.tab.sees("body.stale #notices", "does not answer")
        scene.tab.click(button("pause"))
    finally:
        os.kill(scene.server_pid, signal.SIGCONT)
    scene.tab.misses("body.stale")
    scene.tab.misses("[aria-disabled]")
    assert scene.lab.fault.active() == ()


def test_drift_marks_only_the_edited_workload(scene):
    apps, tab = AppsV1Api(scene.lab.kube("east")), scene.tab
    apps.patch_namespaced_deployment("till", "default", {"spec": {"replicas": 0}})
    with scene.lab.fault.pause("web"):
        tab.sees(item("service/web"), "paused")
        tab.sees(item("east/default/deployment/till"), "drifted")
        assert "drifted" not in tab.value(f"document.querySelector('{item(CART)}').ariaLabel")


def test_both_colour_schemes_and_the_switch(scene):
    def background():
        return scene.tab.value("getComputedStyle(document.body).backgroundColor")

    scene.tab.prefer("light")
    light = background()
    scene.tab.prefer("dark")
    assert background() != light
    scene.tab.click("#theme")
    assert background() == light


def test_an_invalid_file_hides_logs_but_not_the_lab(scene):
    scene.tab.click(item("service/web"))
    scene.tab.sees("#log")
    (scene.folder / "forge.yaml").write_text(f"{LAB}  unknown: 1\n")
    try:
        scene.tab.sees("#notices", "error[FG0103]")
        scene.tab.misses("#log")
        scene.tab.sees(item(CART), "healthy")
    finally:
        (scene.folder / "forge.yaml").write_text(LAB)
    scene.tab.sees("#log")


@pytest.mark.long
def test_a_cluster_that_hangs_delays_nothing_else(scene):
    (row,) = (row for row in scene.lab.status().rows if row.key.kind == "cluster")
    os.kill(row.live.pid, signal.SIGSTOP)
    try:
        scene.tab.sees(item("cluster/east"), "unreachable")
        scene.tab.sees(item(CART), "unknown")
        (scene.folder / "shared/ready").unlink()
        scene.tab.sees(item("service/web"), "unhealthy")
    finally:
        (scene.folder / "shared/ready").touch()
        os.kill(row.live.pid, signal.SIGCONT)
    scene.tab.sees(item(CART), "healthy")


@pytest.mark.long
def test_a_stopped_lab_says_so(scene):
    scene.forge("stop")
    scene.tab.sees("#notices", "The lab is stopped")
    for one in ("cluster/east", CART, "service/web"):
        scene.tab.sees(item(one), "stopped")
    scene.tab.misses("[data-action]")


def test_without_the_token_the_page_shows_nothing_of_the_lab(scene):
    scene.tab.value("sessionStorage.clear()")
    scene.tab.open(scene.url.partition("#")[0])
    scene.tab.sees("#notices", "needs its token")
    assert "shop" not in scene.tab.text("body")


@pytest.mark.long
def test_ten_clusters_with_300_workloads_fit_one_screen(tmp_path_factory):
    folder = tmp_path_factory.mktemp("large")
    names = [f"region-{number}" for number in range(10)]
    spec = {
        "runtime": {"provider": "embedded"},
        "network": {"links": [{"between": names, "delay": "40ms"}]},
        "images": [{"name": "sh:1", "process": []}],
        "clusters": [{"name": name, "stacks": ["app"]} for name in names],
        "stacks": {"app": {"steps": [{"type": "manifest", "path": "app.yaml"}]}},
    }
    (folder / "forge.yaml").write_text(yaml.safe_dump(yaml.safe_load(LAB) | {"spec": spec}))
    (folder / "app.yaml").write_text(yaml.safe_dump_all(deployment(f"worker-{n}") for n in range(30)))
    with showing(folder, tmp_path_factory) as large:
        large.forge("up")
        tab = large.tab
        tab.until("document.querySelectorAll('#map .tile.is-healthy').length == 300")
        tab.press("/", *"region-7 worker-29", "Enter", "Enter")
        tab.sees("#inspector", "praxis-forge fault kill region-7/default/deployment/worker-29")
        assert tab.value("map.scrollWidth <= map.clientWidth && map.scrollHeight <= map.clientHeight")

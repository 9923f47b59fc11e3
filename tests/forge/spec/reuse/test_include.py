"""Included files merge by name, keep their own paths and lines, and obey the main file's limits."""

import posixpath
import threading

import pytest

from forge.app.watch import LabWatcher
from forge.render.problems import error_text
from forge.spec.load import load
from forge.spec.problems import ConfigErrors
from forge.spec.rules.paths import used_paths
from forge.spec.show import config, show
from tests.forge.kit import fake_lab
from tests.forge.spec.reading import HEAD, load_text
from tests.forge.spec.test_model import EVERYTHING

BASE = """\
spec:
  services:
    - name: web
      image: web:1
      args: [a, b]
      env: {A: "1", B: "2"}
      ports: ["80:80"]
    - {name: db, image: "db:1"}
"""
WEB = {"name": "web", "image": "web:1", "args": ["a", "b"], "env": {"A": "1", "B": "2"}, "ports": ["80:80"]}
DB = {"name": "db", "image": "db:1"}


@pytest.fixture
def lab(tmp_path):
    def write(added="", include="[base.yaml]", environ=None, **files):
        for name, text in {"forge": f"{HEAD}{added}include: {include}\n", **files}.items():
            path = tmp_path / "lab" / f"{name}.yaml"
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        return load(tmp_path / "lab/forge.yaml", environ=environ)

    return write


def told(lab, *arguments, **files):
    with pytest.raises(ConfigErrors) as caught:
        lab(*arguments, **files)
    return [
        f"{p.code} {p.place.file.rpartition('/')[2]}:{p.place.line} {p.message}"
        for p in caught.value.problems
    ]


@pytest.mark.parametrize(
    ("override", "services"),
    [
        ("{name: web, image: x}", [WEB | {"image": "x"}, DB]),
        ("{name: web, env: {A: null, C: '3'}}", [WEB | {"env": {"B": "2", "C": "3"}}, DB]),
        ("{name: web, args: [c]}", [WEB | {"args": ["c"]}, DB]),
        ("{name: web, args: [c, '{{ inherited }}', d]}", [WEB | {"args": list("cabd")}, DB]),
        ("{name: db, args: ['{{ inherited }}', d]}", [WEB, DB | {"args": ["d"]}]),
        ("{name: web, remove: true}", [DB]),
        ("{name: new, image: x}", [WEB, DB, {"name": "new", "image": "x"}]),
        ("{name: new, extends: db}, {name: db, image: x}", [WEB, DB | {"image": "x"}, {"name": "new", "image": "x"}]),
    ],
)  # fmt: skip
def test_overrides(lab, override, services):
    loaded = lab(f"  services: [{override}]\n", base=BASE)
    assert config(loaded, reveal=True)["spec"]["services"] == services
    assert load_text(show(loaded, reveal=True)).environment == loaded.environment


def test_names_inside_an_entry_are_no_identity(lab):
    stack = "stacks: {s: {description: d, steps: [{type: %s, name: same, data: {k: v}}]}}\n"
    loaded = lab("  " + stack % "secret", base="spec:\n  " + stack % "configmap, namespace: n")
    (step,) = loaded.environment.spec.stacks["s"].steps
    assert (step.type, step.namespace) == ("secret", None)


def test_a_file_adds_to_a_list_and_overrides_one_of_its_results(lab):
    base = "spec:\n  lists: {l: [{name: a}]}\n  services: [{repeat: e in lists.l, name: '{{ e.name }}', image: x}]\n"
    loaded = lab("  lists: {l: [{name: b}]}\n  services: [{name: a, image: y}]\n", base=base)
    assert [(s.name, s.image) for s in loaded.environment.spec.services] == [("a", "y"), ("b", "x")]


def test_a_diamond_is_read_once_and_later_files_win(lab):
    side = "include: [%s]\nspec: {services: [{name: web, args: ['{{ inherited }}', %s]}]}"
    files = {
        "base": BASE,
        "left": side % ("base.yaml", "l"),
        "sub/right": side % ("../../lab/base.yaml", "r"),
    }
    assert lab("", "[left.yaml, sub/right.yaml]", **files).environment.spec.services[0].args == tuple("ablr")


def test_every_path_that_validation_knows_is_relative_to_its_file(lab):
    before = [used.path for used in used_paths(load_text(EVERYTHING).environment)]
    root = load_text(EVERYTHING).environment.spec.root
    after = [
        u.path
        for u in used_paths(lab(f"  root: {root}\n", "[sub/a.yaml]", **{"sub/a": EVERYTHING}).environment)
    ]
    assert len(before) > 5
    assert after == [p if p.startswith(".forge") else posixpath.normpath(f"sub/{p}") for p in before]


def test_paths_in_short_forms_charts_and_kind_mounts(lab):
    text = """
    spec:
      volumes: [{name: data}]
      services: [{name: a, image: x, envFile: a.env, volumes: ["./:/a:ro", "data:/b", ".forge/x:/c"]}]
      clusters: [{name: c, kindConfig: {nodes: [{extraMounts: [{hostPath: d}, {hostPath: /d}]}]}}]
      stacks:
        s:
          steps:
            - {type: helm, release: a, chart: ./chart, values: {chart: ./x, path: y}}
            - {type: helm, release: b, chart: repo/chart, version: "1"}
    """
    spec = lab("", "[sub/a.yaml]", **{"sub/a": text}).environment.spec
    assert [v.source or v.name for v in spec.services[0].volumes] == ["./sub", "data", ".forge/x"]
    assert spec.services[0].env_file == ("sub/a.env",)
    assert spec.clusters[0].kind_config["nodes"][0]["extraMounts"] == [
        {"hostPath": "./sub/d"},
        {"hostPath": "/d"},
    ]
    assert [step.chart for step in spec.stacks["s"].steps] == ["./sub/chart", "repo/chart"]
    assert spec.stacks["s"].steps[0].values == {"chart": "./x", "path": "y"}


@pytest.mark.parametrize(
    ("added", "base", "problem"),
    [
        ("", BASE.replace("image: web:1", "image: 1"), "FG0104 base.yaml:4 expected a string"),
        ("  services: [{name: web, image: 1}]\n", BASE, "FG0104 forge.yaml:6 expected a string"),
        ("  services: [{name: x, image: x, ports: ['80:80']}]\n", BASE, "in line 7 of base.yaml"),
        ("", BASE + "    - {name: db, image: x}\n", "FG0115 base.yaml:9 duplicate"),
        ("  services: [{name: db}, {name: db, image: x}]\n", BASE, "FG0115 forge.yaml:6 duplicate"),
        ("", BASE + "spec: {}\n", "FG0102 base.yaml:9 duplicate key"),
        ("", "spec:\n\tx: 1\n", "FG0101 base.yaml:2 tabs"),
        ("", "", "FG0101 base.yaml:0 the file is empty"),
        ("", "\ninclude: [gone.yaml]", 'FG0150 base.yaml:2 the included file "gone.yaml" does not exist'),
        ("", "include: [.]", "is a directory"),
        ("", "include: a.yaml", "FG0150 base.yaml:1 include must be a list"),
        ("", "include: [/a.yaml]", "FG0150 base.yaml:1 expected a relative path"),
        ("", "include: ['${env:A}']", "FG0150 base.yaml:1 include takes no inputs"),
        ("", "include: [forge.yaml]", "FG0151 base.yaml:1 these files include each other: forge.yaml -> base.yaml -> forge.yaml"),
        ("  services: [{name: wbe, remove: true}]\n", BASE, 'FG0154 forge.yaml:6 no included file has an entry "wbe"'),
        ("", "spec: {root: ..}\ninclude: [../a.yaml]", 'FG0112 base.yaml:2 "../a.yaml" is outside'),
        ("", "spec:\n  root: ..\n  services: [{name: a, image: x, envFile: ../a}]", "FG0112 base.yaml:3 the path is outside the directory of forge.yaml"),
        ("  inputs: [{name: S, default: s, secret: true}]\n", "spec: {services: [{name: a, image: '${env:S}'}]}", "FG0134 base.yaml:1 the input S is secret"),
    ],
)  # fmt: skip
def test_a_mistake_is_reported_in_its_own_file(lab, added, base, problem):
    (found,) = told(lab, added, base=base)
    assert problem in found


def test_a_link_does_not_lead_out_of_the_root(lab, tmp_path):
    (tmp_path / "lab").mkdir()
    (tmp_path / "lab/base.yaml").symlink_to(tmp_path / "outside.yaml")
    assert told(lab, base=BASE) == ['FG0112 forge.yaml:6 "base.yaml" is outside spec.root (.)']


def test_the_number_of_files_is_limited(lab):
    files = {f"f{n}": f"include: [f{n + 1}.yaml]" for n in range(70)}
    assert told(lab, "", "[f0.yaml]", **files) == ["FG0155 f63.yaml:1 more than 64 files are included"]


@pytest.mark.parametrize(
    ("added", "entry"),
    [
        pytest.param("", "env: {P: hunter2}", id="env"),
        pytest.param("", "evn: {P: hunter2}", id="a misspelt key"),
        pytest.param("  services: [{name: a, env: {P: x}}]\n", "env: {P: hunter2}", id="overridden"),
        pytest.param("  services: [{name: a, evn: null}]\n", "evn: {P: hunter2}", id="misspelt and removed"),
    ],
)
def test_excerpts_of_included_files_are_masked(lab, added, entry):
    with pytest.raises(ConfigErrors) as caught:
        lab(added, base=f"spec: {{services: [{{name: a, image: x, restart: never, {entry}}}]}}")
    assert "restart: never" in error_text(caught.value)
    assert "hunter2" not in error_text(caught.value)


def test_show_keeps_the_inputs_of_included_files_hidden(lab):
    base = "spec: {inputs: [{name: S, secret: true}], services: [{name: a, image: x, args: ['-p${env:S}']}]}"
    loaded = lab(base=base, environ={"S": "hunter2"})
    assert loaded.environment.spec.services[0].args == ("-phunter2",)
    assert "hunter2" not in show(loaded) + show(loaded, resolved=True)


def test_watch_follows_included_files_even_before_they_exist(tmp_path):
    fake, base = fake_lab.FakeLab(tmp_path / "lab"), tmp_path / "lab/base.yaml"
    fake.write(fake_lab.HEAD + "include: [base.yaml]\n")
    watcher, cancel = LabWatcher(fake.lab, fake.request), threading.Event()
    watchdog = threading.Timer(60, cancel.set)
    watchdog.start()
    with pytest.raises(ConfigErrors):
        watcher.up(fake.listener, cancel)
    base.write_text("spec: {services: [{name: a, image: 'app:1'}]}")
    changed = watcher.wait(cancel)
    watchdog.cancel()
    assert changed == [base]


def test_down_keeps_volumes_if_an_included_file_does_not_load(tmp_path):
    fake, base = fake_lab.FakeLab(tmp_path / "lab"), tmp_path / "lab/base.yaml"
    fake.write(fake_lab.HEAD + "include: [base.yaml]\n")
    base.write_text("spec: {volumes: [{name: data}]}")
    fake.up()
    base.write_text("spec: {volumes: [{name: data, keep: true}]")
    fake.down()
    assert any(note.startswith("keeping volume/data") for note in fake.notes)


@pytest.mark.parametrize(
    ("entry", "help_"),
    [
        ("{name: {{ site }}}", "put a value that begins with {{ in quotes"),
        ("{repeats: s in lists.sites, name: x}", 'did you mean "repeat"?'),
        ('{nam: x, name: "{{ sit }}"}', "the variable of a `repeat`"),
    ],
)
def test_a_malformed_file_is_reported_before_its_effects_elsewhere(lab, entry, help_):
    with pytest.raises(ConfigErrors) as raised:
        lab("  images: [{name: app, load: [east]}]\n", "[z.yaml]", z=f"spec:\n  clusters:\n    - {entry}\n")
    files = [posixpath.basename(problem.place.file) for problem in raised.value.problems]
    assert (files[0], files[-1]) == ("z.yaml", "forge.yaml")
    assert any(help_ in problem.help for problem in raised.value.problems)


def test_an_included_command_gets_the_files_that_it_declares(tmp_path):
    (tmp_path / "db").mkdir()
    (tmp_path / "db/db.yaml").write_text(
        "spec: {stacks: {db: {steps: [{type: exec, reads: [seed.sql], writes: [dump], env: {OUT: ./dump},\n"
        "  command: [psql, seed.sql, --file=seed.sql, other.sql], unless: [test, -s, dump]}]}}}\n"
    )
    (tmp_path / "forge.yaml").write_text("include: [db/db.yaml]\n" + HEAD)
    (step,) = load(tmp_path / "forge.yaml").environment.spec.stacks["db"].steps
    assert step.command == ("psql", "db/seed.sql", "--file=db/seed.sql", "other.sql")
    assert (step.unless[-1], step.env["OUT"], step.writes) == ("db/dump", "db/dump", ("db/dump",))

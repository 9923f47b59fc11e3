"""`repeat` and `extends` give plain entries, in forge.yaml and in template files."""

import pytest
import yaml

from forge.host.files import LabFiles
from forge.spec.show import config
from forge.stack.template import TemplateFailed, render_file
from tests.forge.spec.reading import HEAD, KnownFiles, load_text, problems, told
from tests.kit.guides import blocks

LISTS = "  lists: {l: [{name: a, n: 1.10, in: [x, y]}, {name: b, n: 2, in: []}], none: []}\n"


def spec(added):
    return config(load_text(HEAD + added), reveal=True)["spec"]


@pytest.mark.parametrize(
    ("written", "made"),
    [
        ("{repeat: e in lists.l, k: 'v{{ e.n }}'}", [{"k": "v1.10"}, {"k": "v2"}]),
        ("{repeat: e in lists.l, value: '{{ e.n }}'}", [1.1, 2]),
        ("{repeat: e in lists.l, value: '{{e.in}}'}", [["x", "y"], []]),
        ("{repeat: e in lists.none, k: v}, last", ["last"]),
        ("{repeat: e in lists.l, value: {repeat: i in e.in, value: '{{ e.name }}{{ i }}'}}", ["ax", "ay"]),
        ("'{{ lists.l.1.name }}'", ["b"]),
        ("{repeat: 3}, {repeat: once in a.while}, {extends: x}", [{"repeat": 3}, {"repeat": "once in a.while"}, {"extends": "x"}]),
    ],
)  # fmt: skip
def test_repeat(written, made):
    (cluster,) = spec(f"{LISTS}  clusters: [{{name: c, properties: {{p: [{written}]}}}}]\n")["clusters"]
    assert cluster["properties"]["p"] == made


def test_run_time_templates_survive_beside_the_variable():
    text = """\
  lists: {l: [web]}
  services: [{name: web, image: x, network: environment}]
  stacks:
    s:
      steps:
        - type: for-each
          property: p
          steps:
            - repeat: e in lists.l
              type: exec
              command:
                - "{{ item }}-{{ e }}"
                - "{{ services.{{ e }}.address }} {{ services[e].address }} [e]"
                - '{{ "{{ e }}" }}'
"""
    assert spec(text)["stacks"]["s"]["steps"][0]["steps"][0]["command"] == [
        "{{ item }}-web",
        "{{ services.web.address }} {{ services.web.address }} [e]",
        '{{ "{{ e }}" }}',
    ]


def test_extends_follows_chains_in_any_order():
    made = spec("""\
  services:
    - {name: c, extends: b, env: {A: null}, args: ["{{ inherited }}", c]}
    - {name: b, extends: a, env: {B: 2}}
    - {name: a, image: x, env: {A: 1}, args: [a]}
  stacks:
    one: {description: d}
    two: {extends: one}
""")
    assert made["services"][0] == {"name": "c", "image": "x", "env": {"B": "2"}, "args": ["a", "c"]}
    assert made["services"][2] == {"name": "a", "image": "x", "env": {"A": "1"}, "args": ["a"]}
    assert made["stacks"]["two"] == {"description": "d"}


def service(text):
    return f"{LISTS}  services: [{{repeat: e in lists.l, name: '{{{{ e.name }}}}', image: x, {text}}}]\n"


def doubling(first, entries):
    return f"  lists:\n    l0: [{first}]\n" + "".join(
        f"    l{n + 1}: [{entries.replace('N', str(n))}]\n" for n in range(70)
    )


@pytest.mark.parametrize(
    ("added", "problem"),
    [
        (service("user: '{{ e.nmae }}'"), 'FG0153 7:75 {{ e.nmae }}: the entry in line 6 has no "nmae"'),
        (service("user: 'u{{ e.in }}'"), "FG0153 7:75 {{ e.in }} is a list"),
        (service("restart: never"), "FG0104 7:78"),
        (service("args: [{repeat: e in lists.l, value: x}]"), '"e" already has a meaning'),
        (service("args: [{repeat: item in lists.l, value: x}]"), '"item" already has a meaning'),
        (service("args: [{repeat: i in lists.m, value: x}]"), 'FG0152 7:85 there is no list "m"'),
        (service("args: [{repeat: i in e.name, value: x}]"), "e.name is a string, not a list"),
        (service("extends: z"), 'FG0154 7:78 there is no "z" to extend'),
        (service("extends: a"), "FG0151 7:78 these entries extend each other: a -> a"),
        ("  services: [{name: a, image: x, repeat: regions}]\n", 'unknown key "repeat"'),
        ("  lists: [a]\n", "FG0152 6:10 spec.lists must be a mapping"),
        ("  lists: {a: b}\n", "FG0152 6:11 expected a list"),
        ("  lists: {a: ['{{ lists.b }}'], b: ['{{ lists.a }}']}\n", 'the list "a" is built from itself'),
        pytest.param(doubling("x", "'{{ lists.lN.0 }}{{ lists.lN.0 }}'"), "FG0155", id="text that doubles"),
        pytest.param(doubling("x", "'{{ lists.lN }}'"), "FG0155", id="nesting that grows"),
        pytest.param(doubling("x", "'{{ lists.lN }}', '{{ lists.lN }}'"), "FG0155", id="lists that double"),
    ],
)  # fmt: skip
def test_a_mistake_is_reported_once(added, problem):
    (found,) = told(added)
    assert problem in found


def test_a_secret_input_is_checked_wherever_a_list_takes_it():
    text = """\
  inputs: [{name: S, default: hunter2, secret: true}]
  lists: {l: ["${env:S}"]}
  services: [{repeat: e in lists.l, name: a, image: "{{ e }}", env: {A: "{{ e }}"}}]
"""
    assert told(text) == ["FG0134 7:15 the input S is secret, but Forge prints and stores this field"]


def test_lists_are_masked_in_excerpts():
    (found,) = problems(
        "  lists: {l: [{n: 1, key: hunter2}]}\n  services: [{repeat: e in lists.l, name: a, image: '{{ e.n }}'}]\n"
    )
    assert found.excerpt.text == "  lists: {l: [{n: ***, key: ***}]}"


def test_the_guides_example():
    example = next(
        block for block in blocks("docs/guides/forge/configuration.md", "yaml") if "lists:" in block
    )
    *_, probe = spec(example.removeprefix("spec:\n"))["services"]
    assert probe["args"] == [f"http://{{{{ services.web-{name}.address }}}}/" for name in ("east", "west")]


TEMPLATE = """\
peers:
- first
- repeat: p in cluster.properties.peers  # each
  name: "{{ p.name }}"

  at: "{{ services.s-{{ p.name }}.address }}"
  ports:
    - repeat: n in p.ports
      value: {{ n }}
after: "{{ cluster.name }}"
"""
PEERS = [{"name": "a", "ports": [1, 2]}, {"name": "b", "ports": [3]}]


def rendered(tmp_path, text, peers):
    (tmp_path / "t").write_bytes(text.encode())
    services = {"s-a": {"address": "A"}, "s-b": {"address": "B"}}
    scope = {"cluster": {"name": "c", "properties": {"peers": peers}}, "services": services}
    return render_file("t", scope, LabFiles(tmp_path, tmp_path / ".forge"))


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_a_template_file_repeats_an_entry(tmp_path, newline):
    made = yaml.safe_load(rendered(tmp_path, TEMPLATE.replace("\n", newline), PEERS))
    assert made == {"peers": ["first", PEERS[0] | {"at": "A"}, PEERS[1] | {"at": "B"}], "after": "c"}


@pytest.mark.slow
@pytest.mark.parametrize(
    "peers", [None, "text", [{"name": "a"}], PEERS * 20_000], ids=["none", "text", "field", "size"]
)
def test_a_template_file_refuses_a_wrong_list(tmp_path, peers):
    with pytest.raises(TemplateFailed):
        rendered(tmp_path, TEMPLATE, peers)


def test_mistakes_in_a_template_file_keep_their_lines():
    added = f"""\
  services: [{{name: s-a, image: x, network: environment}}]
  clusters: [{{name: c, stacks: [s], properties: {{peers: {PEERS}}}}}]
  stacks: {{s: {{steps: [{{type: template-manifest, path: t}}]}}}}
"""
    found = problems(added, files=KnownFiles({"t": TEMPLATE.replace("cluster.name", "cluster.nome")}))
    assert [(p.place.line, p.excerpt.text) for p in found] == [
        (6, "{{ services.s-b.address }}"),
        (10, "{{ cluster.nome }}"),
    ]

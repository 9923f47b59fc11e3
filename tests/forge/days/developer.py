"""A developer's random days with one project: edits of all kinds, between `up`, `down` and tests.

The right answers:

- A test gives the verdict of a fresh lab, or stops. After the commands that it prints, or after its
  settings are pasted, it gives that verdict.
  The project's test compares the whole lab with the files on disk, so a fresh lab always passes.
- The developer runs each printed command as it stands, and none of them repeats the seed.
- Tests never change the developer's data, and a lab that they start never shows it to them.
- Once those settings are pasted and their questions answered, an edit of a test or of the README stops nothing.
- Tests ask for a reset only if the store holds, or `up` has seen, a migration that the files no longer have.
"""

# ruff: noqa: T201 - pytest shows the printed history when a seed fails
import json
import random
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import replace
from enum import Enum, auto

import yaml

from tests.forge.days import shop
from tests.forge.kit import user_pytest
from tests.forge.kit.compose import write_files

RESET = "help: reset the database"
RESET_IF_RUN = "help: if the file has run"

_client = {}
exec(shop.CLIENT, _client)


class Lab(Enum):
    DOWN = auto()
    OWN = auto()
    LEFT_BY_TESTS = auto()  # on their own volumes, beside the developer's


class Developer:
    def __init__(self, forge, form, seed):
        self.forge, self.form, self.dice = forge, form, random.Random(f"{form} {seed}")
        self.lab = Lab.DOWN
        self.rows = None
        """The developer's rows, or None while there is no volume."""
        self.may_stop = self.has_edited = False
        self.seen_by_up = set()
        """The migrations that a server may have applied since the last test, for all that Forge knows."""
        self.count = 0
        self.settings = {"lab": forge.folder.name, "greeting": "0", "flavour": "0", "pasted": {}}
        self.settings |= {"ignored": [], "has_job": self.dice.random() < 0.5}
        self.series = self.dice.choice(shop.SERIES)
        self.texts = [
            f"{folder}/{self.dice.choice(shop.NAMES)}" for folder in self.dice.sample(shop.FOLDERS, 3)
        ]
        files = dict.fromkeys([*self.texts, self.series.format(0)], "0")
        files |= {"app/texts.json": json.dumps(self.texts), "app/series.txt": self.pattern}
        self.write(shop.FIRST_FILES | files)
        self.has_git = self.dice.random() < 0.6
        if self.has_git:
            self.git("init")
            self.commit()

    @property
    def pattern(self):
        return re.sub(r"\{.*\}", "*", self.series)

    def play(self, rounds):
        edits = [self.edit_code, self.edit_settings, self.edit_variable, self.edit_seed, self.add_migration]
        edits += [self.edit_migration, self.drop_migration, self.edit_test, self.edit_document, self.commit]
        edits += [self.edit_text] * 3 + [self.edit_assets]
        commands = [self.test] * 5 + [self.pytest, self.test_and_keep, self.up, self.down]
        commands += [self.rename_folder, self.test_in_worktree]
        if self.dice.random() < 0.85:
            self.up()
        for _ in range(rounds):
            for step in (*self.dice.sample(edits, self.dice.randint(1, 2)), self.dice.choice(commands)):
                self.count += 1
                print(f"--- {step.__name__}")
                step()
        self.test()
        if self.lab is not Lab.OWN:
            self.up()

    def write(self, files):
        definition = shop.definition(self.form, **self.settings)
        changed = {name: text for name, text in definition.items() if self.read(name) != text}
        write_files(self.forge.folder, files | changed)

    def read(self, name):
        file = self.forge.folder / name
        return file.read_text() if file.exists() else None

    def edit(self, files):
        self.write(files)
        self.may_stop = self.has_edited = True

    def git(self, *arguments):
        user = ("-c", "user.name=a", "-c", "user.email=a@example.test")
        subprocess.run(["git", *user, *arguments], cwd=self.forge.folder, check=True, capture_output=True)

    def commit(self):
        if self.has_git:
            self.git("add", "--all", "--", ":!junit.xml")
            self.git("commit", "--allow-empty", "-m", "work")

    def edit_code(self):
        self.edit({"app/prices.py": f"PRICE = {self.count}"})

    def edit_settings(self):
        self.edit({"app/settings.ini": str(self.count)})

    def edit_text(self):
        self.edit({self.dice.choice(self.texts): str(self.count)})

    def edit_variable(self):
        self.settings[self.dice.choice(("greeting", "flavour"))] = str(self.count)
        self.edit({})

    def edit_seed(self):
        self.edit({"fixture.txt": str(self.count)})

    def edit_assets(self):
        self.edit({"ui/site.css": str(self.count)})

    def migrations(self):
        return sorted(
            str(path.relative_to(self.forge.folder)) for path in self.forge.folder.glob(self.pattern)
        )

    def add_migration(self):
        self.edit({self.series.format(self.count): "new"})

    def edit_migration(self):
        self.edit({self.migrations()[-1]: str(self.count)})

    def drop_migration(self):
        for name in self.migrations()[1:][-1:]:
            (self.forge.folder / name).unlink()
            self.edit({})

    def edit_test(self):
        self.may_stop |= not self.settings["ignored"]
        self.write(
            {
                "tests/check.py": f"{shop.CHECK}# {self.count}",
                f"tests/{self.count}.sql": "",
                "tests/kit.py": str(self.count),
            }
        )

    def edit_document(self):
        self.may_stop |= not self.settings["ignored"]
        self.write({"README.md": str(self.count)})

    def run(self, *arguments, check=0):
        done = self.forge(*arguments, check=check)
        print("$", *arguments[:5], "->", done.returncode, done.stderr[-1500:])
        return done

    def tables(self, **changes):
        """Return what the store holds, through the server."""
        (port,) = json.loads(self.read(".forge/state.json"))["network"]["ports"].values()
        seen = _client["ask"](("127.0.0.1", port), **changes)
        return {name: seen[name] for name in ("rows", "schema", "seeds", "carts", "fixture", "flavour")}

    def up(self):
        self.run("up", "--wait")
        self.seen_by_up.update((name, self.read(name)) for name in self.migrations())
        assert self.tables()["rows"] == (self.rows or []), "the developer's rows have changed"
        self.rows = self.tables(rows=[*(self.rows or []), self.count], carts=[self.count])["rows"]
        if self.lab is not Lab.OWN:
            self.may_stop = self.has_edited  # the kept data may have other migrations
        self.lab = Lab.OWN

    def down(self):
        self.run("down", "--timeout=0")
        self.lab = Lab.DOWN

    def rename_folder(self):
        self.down()
        self.forge.folder = self.forge.folder.rename(
            self.forge.folder.with_name(f"{self.forge.folder.name}x")
        )

    def test_in_worktree(self):
        folder = self.forge.folder.with_name(f"{self.forge.folder.name}-{self.count}")
        shutil.copytree(self.forge.folder, folder, ignore=shutil.ignore_patterns(".forge", ".git"))
        before = self.lab is not Lab.DOWN and self.tables()
        # Only a Compose project gives the lab a name for each folder.
        flags = () if self.read("compose.yaml") else ("--name", folder.name)
        code, output = self.run_test(replace(self.forge, folder=folder), *flags, is_new=True)
        assert code == 0, output
        assert not before or self.tables() == before, "a second worktree has changed the data"

    def pytest(self):
        self.test(with_pytest=True)

    def test_and_keep(self):
        was_down = self.lab is Lab.DOWN
        self.test("--keep")
        if was_down:
            self.lab = Lab.OWN if self.rows is None else Lab.LEFT_BY_TESTS
            if self.rows is None:
                self.rows = self.tables()["rows"]
            self.may_stop = False

    def run_test(self, forge, *flags, is_new, with_pytest=False):
        wanted = {
            "price": int(self.read("app/prices.py").split()[-1]),
            "settings": self.read("app/settings.ini"),
            "fixture": self.read("fixture.txt"),
            "assets": self.read("ui/site.css"),
            "texts": {name: self.read(name) for name in self.texts},
            "schema": {name: self.read(name) for name in self.migrations()},
            "greeting": self.settings["greeting"],
            "flavour": self.settings["flavour"],
        }
        forge = replace(forge, env={**forge.env, "WANTED": json.dumps(wanted), "IS_NEW_LAB": "yes" * is_new})
        if with_pytest:
            done = subprocess.run(
                [*user_pytest.COMMAND, "-Wignore", *flags, "tests/test_shop.py"],
                cwd=forge.folder,
                env=user_pytest.environ(forge),
                capture_output=True,
                text=True,
                check=False,
            )
        else:
            done = forge("test", *flags, "--", sys.executable, "-BS", "tests/check.py", check=None)
        print("$ test ->", done.returncode, done.stdout[-2500:], done.stderr[-2500:])
        return done.returncode, done.stdout + done.stderr

    def test(self, *flags, with_pytest=False):
        is_new = self.lab is Lab.DOWN
        before = None if is_new else self.tables()
        code, output = self.run_test(self.forge, *flags, is_new=is_new, with_pytest=with_pytest)
        if not is_new:
            after = self.tables()
            if self.settings["pasted"].keys() & {
                "web",
                "release",
            }:  # these lines ask tests to apply a new migration
                after["schema"] = {name: after["schema"].get(name) for name in before["schema"]}
            assert after == before, "tests have changed the developer's data"
        if "FG0945" in output:
            assert not is_new, "a fresh lab is refused"
            assert self.may_stop, "an edit of a test or a document stops tests"
            if RESET in output or RESET_IF_RUN in output:
                ran = self.seen_by_up.union(before["schema"].items())
                assert any(self.read(name) != text for name, text in ran), "a reset is asked for in vain"
            # A developer who pastes the settings tries again at once, and may then be told of a command.
            if "- name: web" in output and self.dice.random() < 0.5:
                self.paste(output)
                code, output = self.run_test(self.forge, *flags, is_new=False, with_pytest=with_pytest)
                self.answer_questions()
        if "FG0945" in output:
            flags += self.follow(output)
            code, output = self.run_test(
                self.forge, *flags, is_new=self.lab is Lab.DOWN, with_pytest=with_pytest
            )
        assert code == 0, f"the verdict is not that of a fresh lab:\n{output}"
        if not is_new:
            self.may_stop = False
            if self.lab is Lab.OWN:
                self.seen_by_up.clear()
                assert self.tables()["rows"] == self.rows, "the printed command has changed the rows"

    def paste(self, error):
        block = re.search(r"^spec:\n( .*\n)+", error, re.MULTILINE)[0]
        spec = yaml.safe_load(block)["spec"]
        self.settings["ignored"] = spec.get("ignoreEdits", self.settings["ignored"])
        self.settings["pasted"] |= {entry["name"]: entry for entry in spec.get("services", ())}
        self.write({})

    @property
    def folder(self):
        return self.series.rpartition("/")[0]

    def answer_questions(self):
        folder = self.folder
        answers = {"seed": [], "assets": self.dice.choice((["."], ["ui"]))}
        if self.settings["has_job"]:
            paths = self.dice.choice((["."], [folder]))
            answers["release"] = sorted({*paths, *self.listed("release")})
        else:
            answers["web"] = [".", folder]
        self.settings["pasted"] |= {name: {"restartOnChange": paths} for name, paths in answers.items()}
        self.write({})

    def listed(self, service):
        return self.settings["pasted"].get(service, {}).get("restartOnChange", [])

    def name_the_migrator(self):
        name = "release" if self.settings["has_job"] else "web"
        paths = ["."] if name == "web" else self.listed(name)
        self.settings["pasted"][name] = {"restartOnChange": [*paths, self.folder]}
        self.write({})

    def decide_on_jobs(self, advice):
        """Repeat the jobs that an error asks about, but the seed only if its own inputs have changed."""
        for job in "".join(re.findall("list the files that (.*) must run", advice)).split(", "):
            if job == "seed":
                self.settings["pasted"]["seed"] = {"restartOnChange": []}
                self.write({})
                ran = self.tables()
                if (ran["fixture"], ran["flavour"]) == (self.read("fixture.txt"), self.settings["flavour"]):
                    continue
            if job:
                self.run("service", "start", job)

    def follow(self, error):
        """Run the commands of an error, and return the flags with which it says to test again."""
        advice = re.search(r"help: (.*?)test again", error)[1]
        commands = re.findall(r"`\S*praxis-forge ([^`]+)`", advice)
        needs_flag = RESET in error or RESET_IF_RUN in error
        has_run = needs_flag and any(
            self.read(name) != text for name, text in self.tables()["schema"].items()
        )
        needs_reset = RESET in error or has_run
        is_whole = needs_reset and self.dice.random() < 0.3
        if is_whole:
            commands = ["down -v --timeout=0", "up --wait"] if self.lab is Lab.OWN else ["down --timeout=0"]
            self.lab = Lab.OWN if self.lab is Lab.OWN else Lab.DOWN
        elif needs_reset:
            printed = re.search(r"service db, which `\S*praxis-forge ([^`]+)`", error)
            commands.insert(0, printed[1] if RESET in error else "down -v db")
            if not self.settings["has_job"]:  # only the developer knows that the server migrates
                commands.append("service restart web")
        if "list the migrations' folder" in advice:
            if re.search(r"tests/\d+\.sql", error):  # which is no migration
                self.settings["ignored"] = ["/tests", "/README.md"]
            self.name_the_migrator()
        if not needs_reset:
            self.decide_on_jobs(advice)
        before = needs_reset or self.tables()
        for command in commands:
            self.run(*shlex.split(command))
        if not needs_reset:
            after = self.tables()
            assert (after["seeds"], after["carts"]) == (before["seeds"], before["carts"]), (
                "the seed ran unasked"
            )
        if needs_reset and self.lab is Lab.OWN:
            self.rows = []
        return ("--accept-migrations",) if needs_flag and not is_whole else ()

"""Installs the programs into build/applications, with the package manager of their language."""

from __future__ import annotations

import os
import shutil
import subprocess
import venv
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from programs import PROGRAMS, Program

SCRIPTS: Final = Path(__file__).resolve().parent
FOLDER: Final = SCRIPTS.parents[1] / "build" / "applications"


class Language(NamedTuple):
    """What runs the scripts in the folder of this name."""

    name: str
    needs: tuple[str, ...]
    """Commands that have to be there."""
    debian_package: str
    install: Callable[[Path, list[Program]], None] | None
    """None where the user installs the programs."""
    command: Callable[[Path, Path], list[str]]
    """How a script is run, by the folder of what was installed and the script."""


def _install_python(folder: Path, programs: list[Program]) -> None:
    venv.create(folder, with_pip=True)
    pins = [f"{program.package}=={program.version}" for program in programs]
    pip = [str(folder / "bin" / "python"), "-m", "pip", "--quiet", "--disable-pip-version-check"]
    subprocess.run([*pip, "install", *pins], check=True)


def _install_node(folder: Path, programs: list[Program]) -> None:
    pins = [f"{program.package}@{program.version}" for program in programs]
    npm = ["npm", "install", "--prefix", str(folder), "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]
    subprocess.run([*npm, *pins], check=True, stdout=subprocess.DEVNULL)


def _install_go(folder: Path, programs: list[Program]) -> None:
    pins = [f"{program.package}@v{program.version}" for program in programs]
    subprocess.run(["go", "mod", "init", "applications"], cwd=folder, check=True)
    subprocess.run(["go", "get", *pins], cwd=folder, check=True)
    for program in programs:  # compiles what they need, which takes a minute
        subprocess.run(["go", "build", "-o", os.devnull, str(SCRIPTS / program.script)], cwd=folder, check=True)


def _install_java(folder: Path, programs: list[Program]) -> None:
    """Maven resolves the dependencies of a project, so this writes one."""
    names = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"
    wanted = (f"<dependency>{names.format(*each.package.split(':'), each.version)}</dependency>" for each in programs)
    project = f"<modelVersion>4.0.0</modelVersion>{names.format('quorate', 'applications', 1)}"
    (folder / "pom.xml").write_text(f"<project>{project}<dependencies>{''.join(wanted)}</dependencies></project>")
    maven = ["mvn", "--quiet", "--batch-mode", "dependency:copy-dependencies", f"-DoutputDirectory={folder}"]
    subprocess.run(maven, cwd=folder, check=True)


LANGUAGES: Final = {
    language.name: language
    for language in (
        Language(
            "python",
            (),
            "python3",
            _install_python,
            lambda folder, script: [str(folder / "bin" / "python"), str(script)],
        ),
        Language(
            "node",
            ("node", "npm"),
            "npm",
            _install_node,
            lambda folder, script: ["env", f"NODE_PATH={folder / 'node_modules'}", "node", str(script)],
        ),
        Language(
            "go",
            ("go",),
            "golang",
            _install_go,
            lambda folder, script: ["go", "run", "-C", str(folder), str(script)],
        ),
        Language(
            "java",
            ("javac", "mvn"),
            "maven default-jdk-headless",
            _install_java,
            lambda folder, script: ["java", "--class-path", f"{folder}/*", str(script)],
        ),
        Language("ruby", ("ruby", "gem"), "ruby", None, lambda folder, script: ["ruby", str(script)]),
    )
}


def language_of(program: Program) -> Language:
    """The language of its script."""
    return LANGUAGES[program.script.partition("/")[0]]


def why_not(program: Program) -> str | None:
    """What is missing on this machine for it, and how to get it; None when nothing is."""
    language = language_of(program)
    missing = [command for command in language.needs if shutil.which(command) is None]
    if missing:
        return f"{missing[0]} is not installed: `sudo apt-get install {language.debian_package}`"
    if language.install is None:
        asked = ["gem", "list", "--installed", f"^{program.package}$", "--version", program.version]
        if subprocess.run(asked, stdout=subprocess.DEVNULL, check=False).returncode:
            remedy = f"`sudo gem install {program.package}:{program.version}`"
            return f"this version is not installed: {remedy}, or Debian 12's package ruby-{program.package}"
    return None


def install(language: Language) -> None:
    """Install all programs of a language, unless these versions are there. Raises CalledProcessError."""
    if language.install is None:
        return
    programs = [program for program in PROGRAMS if language_of(program) is language]
    folder = FOLDER / language.name
    installed = folder / "installed"
    pins = "".join(f"{program.package} {program.version}\n" for program in programs)
    if installed.exists() and installed.read_text() == pins:
        return
    print(f"installing {', '.join(program.name for program in programs)} into {folder}", flush=True)
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    language.install(folder, programs)
    installed.write_text(pins)


def command_of(program: Program) -> list[str]:
    """What runs its script."""
    language = language_of(program)
    return language.command(FOLDER / language.name, SCRIPTS / program.script)


def environment_of(port: int) -> dict[str, str]:
    """What a script is told: where the store is."""
    return {**os.environ, "STORE": f"redis://127.0.0.1:{port}/0"}

"""Installs the programs and their drivers in a folder that each run mounts. It repeats only what has changed."""

import hashlib
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import servers

PROGRAMS = Path(__file__).resolve().parent / "programs"
INSTALLERS = {
    "python": "/usr/bin/python3 -m pip install --quiet --no-deps --target . --requirement requirements.txt",
    "node": "npm ci --silent --ignore-scripts --no-audit --no-fund",
    "go": "go build -buildvcs=false -trimpath -o program .",
}


@dataclass(frozen=True)
class Tools:
    folder: Path
    wrappers: Path
    mongod: str

    def options(self, database: str) -> dict[str, str]:
        """Returns the option that names the program of a server."""
        if database == "mongodb":
            return {"mongod-bin": self.mongod}
        return {f"{database}-bin": str(self.wrappers / ("postgres" if database == "postgres" else "mariadbd"))}

    def mounts(self) -> list[str]:
        return [f"{self.folder}:/tools", f"{self.wrappers}:rw"]


def install_program(language: str, folder: Path) -> None:
    sources = sorted(path for path in (PROGRAMS / language).iterdir() if path.is_file())
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sources)).hexdigest()
    stamp = folder / "installed"
    if stamp.exists() and stamp.read_text() == digest:
        return
    shutil.rmtree(folder, ignore_errors=True)
    shutil.copytree(PROGRAMS / language, folder)
    variables = os.environ | {"CGO_ENABLED": "0", "GOWORK": "off", "PIP_ROOT_USER_ACTION": "ignore"}
    subprocess.run(INSTALLERS[language].split(), cwd=folder, env=variables, check=True)
    stamp.write_text(digest)


def install(needed: set[str], folder: Path, wrappers: Path, splitbrain: Path) -> Tools:
    """`needed` has the languages and the databases of the cases."""
    mongod = ""
    if "mongodb" in needed:
        needed.add("python")
        fetched = subprocess.run([splitbrain, "fetch", "mongodb"], stdout=subprocess.PIPE, text=True, check=True)
        mongod = fetched.stdout.splitlines()[-1]
    for language in sorted(needed & INSTALLERS.keys()):
        install_program(language, folder / language)
    servers.wrap(wrappers)
    return Tools(folder, wrappers, mongod)

"""Downloads, verifies and unpacks packages. There is one builder for each type of package.

Each builder has three methods. `pin` resolves the dependencies and writes their hashes to the lock folder of the
program. `install` accepts only packages with these hashes. `inputs` lists the files that decide the result.

An installed program has the folders `bin` and `lib`. The executable appears last, so splitbrain never finds an
incomplete program.
"""
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import time
import zipfile
from dataclasses import dataclass
from pathlib import Path

SUMS = "SHA256SUMS"
# Seconds between two progress lines of a long command.
PROGRESS_INTERVAL = 30
# Python candidates use the interpreter of the system, because containers and isolated processes can also read it.
PYTHON = "/usr/bin/python3"
# The hashes of binary wheels are pinned for these Python versions.
PYTHON_VERSIONS = ["3.11", "3.12", "3.13"]
# The limits are small, because several JVMs run on one machine.
JAVA = "java -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData"
REMEDIES = {
    "go": "install Go 1.26 or later",
    "cargo": "install Rust",
    "mvn": "apt-get install maven",
    "javac": "apt-get install default-jdk-headless",
    "zstd": "apt-get install zstd",
    "micromamba": "install micromamba",
    "apt-get": "this version needs Debian 12",
    PYTHON: "apt-get install python3",
}


class FetchError(Exception):
    """A failure with a message for the user."""


@dataclass
class Program:
    """One version of a server or a client candidate. README.md describes the fields."""

    name: str
    version: str
    builder: str
    packages: list[str]
    licence: str
    megabytes: int
    executable: str
    linker_flags: str
    mirror_file: str
    main: Path | None
    locks: Path
    protocol: Path | None = None  # Folder of the protocol libraries; only client candidates have it.
    servers: str = ""

    @classmethod
    def from_table(cls, name, version, table, folder, locks):
        def text(key):
            return table.get(key, "").format(version=version)

        packages = [package.format(version=version) for package in table["packages"]]
        main = folder / table["main"] if "main" in table else None
        return cls(
            name, version, table["builder"], packages, table["licence"], table["megabytes"],
            text("executable"), text("linker-flags"), text("mirror-file"), main, locks,
        )

    def __str__(self):
        return f"{self.name} {self.version}"


def printable(text):
    return "".join(c if c.isprintable() or c == "\n" else repr(c)[1:-1] for c in text)


def run(*command, cwd=None, env=None):
    """Runs a command and returns its standard output."""
    command = [str(word) for word in command]
    if not shutil.which(command[0]):
        raise FetchError(f"{command[0]} is missing: {REMEDIES.get(command[0], 'install it')}")
    began, pipe = time.monotonic(), subprocess.PIPE
    with subprocess.Popen(
        command, cwd=cwd, env={**os.environ, **(env or {})}, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe,
        text=True, errors="replace", process_group=0,
    ) as process:
        try:
            while True:
                try:
                    output, errors = process.communicate(timeout=PROGRESS_INTERVAL)
                    break
                except subprocess.TimeoutExpired:
                    print(f"  {' '.join(command[:2])}: running for {time.monotonic() - began:.0f} s", file=sys.stderr)
        except BaseException:
            os.killpg(process.pid, 9)
            raise
    if process.returncode != 0:
        tail = printable("\n".join((output + errors).splitlines()[-15:]))
        raise FetchError(f"failed to run `{' '.join(command)}` (exit code {process.returncode}):\n{tail}")
    return output


def sha256(file):
    with open(file, "rb") as stream:
        return hashlib.file_digest(stream, "sha256").hexdigest()


def write_sums(program, files):
    (program.locks / SUMS).write_text("".join(f"{sha256(file)}  {file.name}\n" for file in sorted(files)))


def lock_file(program, name):
    if not (program.locks / name).exists():
        raise FetchError(f"{program.locks / name} is missing: run fetch --pin {program}")
    return program.locks / name


def read_sums(program):
    """Returns the pinned hashes by file name."""
    return {name: digest for digest, name in map(str.split, lock_file(program, SUMS).read_text().splitlines())}


def verify(program, file, origin):
    expected, actual = read_sums(program).get(file.name, "no such file"), sha256(file)
    if actual != expected:
        raise FetchError(
            f"{file.name} from {origin} has the hash {actual}, but {program.locks / SUMS} lists {expected}: replace "
            "the file, or pin the version again"
        )


def mirror_folder():
    mirror = os.environ.get("SPLITBRAIN_MIRROR")
    if mirror and not Path(mirror).is_dir():
        raise FetchError(f"SPLITBRAIN_MIRROR={mirror} is not a folder")
    return Path(mirror).absolute() if mirror else None


def copy_from_mirror(program, target):
    """Copies and verifies the pinned files. Returns False if the mirror lacks one of them."""
    mirror, names = mirror_folder(), read_sums(program)
    if not mirror or not all((mirror / name).is_file() for name in names):
        return False
    for name in names:
        verify(program, Path(shutil.copyfile(mirror / name, target / name)), mirror)
    return True


def publish(program, file, folder):
    """Makes `file` the executable of the program."""
    (folder / "bin").mkdir(exist_ok=True)
    partial = Path(shutil.copyfile(file, folder / "partial"))
    partial.chmod(0o755)
    partial.rename(folder / "bin" / program.executable)


def publish_script(program, command, work, folder):
    """Creates an executable that runs `command`. In the command, `$lib` is the folder `lib`."""
    (work / "script").write_text(f'#!/bin/sh\nlib="${{0%/*}}/../lib"\nexec {command} "$@"\n')
    publish(program, work / "script", folder)


class Go:
    """Builds a static binary. For a server, the lock folder is a module without code that requires the server."""

    ENV = {"CGO_ENABLED": "0", "GOWORK": "off", "GOFLAGS": "-buildvcs=false", "GOGC": "400"}

    def inputs(self, program):
        code = [program.main, program.protocol / "go" / "candidate.go"] if program.protocol else []
        return [program.locks / "go.mod", program.locks / "go.sum", *code]

    def pin(self, program, work):
        def go(*arguments):
            return run("go", *arguments, cwd=program.locks, env=self.ENV)

        (program.locks / "go.mod").write_text(f"module splitbrain/{program.name}\n\ngo 1.26.0\n")
        (program.locks / "go.sum").unlink(missing_ok=True)
        if program.protocol:
            go("mod", "edit", "-replace=splitbrain/candidate=../protocol/go", "-require=splitbrain/candidate@v0.0.0")
        if program.packages[0].startswith("k8s.io/kubernetes/"):
            # Kubernetes 1.N refers to its libraries by local paths. They are published with the version 0.N.
            module = json.loads(go("mod", "download", "-json", f"k8s.io/kubernetes@v{program.version}"))
            libraries = re.findall(r"(\S+) => \./staging/", Path(module["GoMod"]).read_text())
            go("mod", "edit", *(f"-replace={name}={name}@v0{program.version[1:]}" for name in libraries))
        go("get", *program.packages, *(["."] if program.protocol else []))

    def install(self, program, work, folder):
        binary, mirror = work / program.executable, mirror_folder()
        if mirror and program.mirror_file and (mirror / program.mirror_file).is_file():
            run("zstd", "--decompress", "--long=27", "--force", "-o", binary, mirror / program.mirror_file)
            verify(program, binary, mirror / program.mirror_file)
        else:
            lock_file(program, "go.sum")
            package = "." if program.protocol else program.packages[0].split("@")[0]
            flags = ["-mod=readonly", "-trimpath", f"-ldflags=-s -w {program.linker_flags}"]
            run("go", "build", *flags, "-o", binary, package, cwd=program.locks, env=self.ENV)
        publish(program, binary, folder)


class Cargo:
    """Builds a client candidate in Rust. The folder is a workspace of its own. Build scripts of the crates run."""

    def inputs(self, program):
        files = [program.locks / "Cargo.toml", program.locks / "Cargo.lock"]
        return [*files, *sorted(program.locks.glob("*.rs")), program.protocol / "rust" / "candidate.rs"]

    def pin(self, program, work):
        run("cargo", "update", "--workspace", cwd=program.locks)
        for name, version in (package.split("@") for package in program.packages):
            run("cargo", "update", name, "--precise", version, cwd=program.locks)

    def install(self, program, work, folder):
        lock_file(program, "Cargo.lock")
        run("cargo", "build", "--locked", "--quiet", "--target-dir", work, cwd=program.locks)
        publish(program, work / "debug" / f"{program.name}-member", folder)


class Maven:
    """Copies jars with their runtime dependencies, and compiles the class `main`."""

    COPY_JARS = "org.apache.maven.plugins:maven-dependency-plugin:3.6.1:copy-dependencies"

    def sources(self, program):
        library = [program.protocol / "java" / "Candidate.java"] if program.protocol else []
        return [program.main, *library] if program.main else []

    def inputs(self, program):
        return [program.locks / SUMS, *self.sources(program)]

    def download(self, program, work, target):
        def coordinates(package):
            return "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>".format(*package.split(":"))

        dependencies = "".join(f"<dependency>{coordinates(package)}</dependency>" for package in program.packages)
        # Without this folder, Maven would read its settings from a parent folder, for example from /tmp/.mvn.
        (work / ".mvn").mkdir()
        (work / "pom.xml").write_text(
            f"<project><modelVersion>4.0.0</modelVersion>{coordinates('splitbrain:fetch:1')}"
            f"<dependencies>{dependencies}</dependencies></project>"
        )
        # Without logback, the servers write their logs with slf4j-simple, as the observers expect.
        filters = ["-DincludeScope=runtime", "-DexcludeGroupIds=ch.qos.logback"]
        run("mvn", "--quiet", "--batch-mode", self.COPY_JARS, *filters, f"-DoutputDirectory={target}", cwd=work)
        return list(target.iterdir())

    def pin(self, program, work):
        write_sums(program, self.download(program, work, work / "lib"))

    def install(self, program, work, folder):
        lib = folder / "partial-lib"
        lib.mkdir()
        if not copy_from_mirror(program, lib):
            for jar in self.download(program, work, lib):
                verify(program, jar, "Maven")
        if program.main:
            options = ["--release", "17", "-proc:none", "-cp", lib / "*", "-d", lib / "classes"]
            run("javac", *options, *self.sources(program))
        lib.rename(folder / "lib")
        if program.main:
            publish_script(program, f'{JAVA} -cp "$lib/classes:$lib/*" {program.main.stem}', work, folder)


class Pypi:
    """Unpacks wheels and source archives of pure Python code, and copies the script `main`."""

    # pip runs the build backend of a source archive to read its metadata, and names the backend in an environment
    # variable. Python loads this module first. It replaces each backend by a function that copies the metadata.
    BACKEND = """
import email, os, pathlib, shutil
for name in list(os.environ):
    if name.endswith("_BUILD_BACKEND"):
        os.environ[name] = "sitecustomize"
    elif name.endswith("_BACKEND_PATH"):
        del os.environ[name]
def prepare_metadata_for_build_wheel(folder, config_settings=None):
    name = email.message_from_bytes(pathlib.Path("PKG-INFO").read_bytes())["Name"].replace("-", "_") + ".dist-info"
    pathlib.Path(folder, name).mkdir()
    shutil.copy("PKG-INFO", pathlib.Path(folder, name, "METADATA"))
    return name
"""

    def sources(self, program):
        return [program.main, *([program.protocol / "python" / "candidate.py"] if program.protocol else [])]

    def inputs(self, program):
        return [program.locks / "requirements.txt", *self.sources(program)]

    def download(self, work, target, *arguments):
        backend = work / "backend" / "sitecustomize.py"
        backend.parent.mkdir(exist_ok=True)
        backend.write_text(self.BACKEND)
        options = ["--quiet", "--disable-pip-version-check", "--use-pep517", "--no-build-isolation", "--dest", target]
        run(PYTHON, "-m", "pip", "download", *options, *arguments, env={"PYTHONPATH": str(backend.parent)})
        return sorted(target.iterdir())

    def pin(self, program, work):
        def requirement(file):
            name, version = re.match(r"(.+?)-(\d[^-]*?)(?:-|\.tar\.gz)", file.name).groups()
            return f"{name.lower().replace('_', '-')}=={version}"

        files = self.download(work, work / "files", "--prefer-binary", *program.packages)
        native = [requirement(file) for file in files if file.suffix == ".whl" and not file.stem.endswith("-any")]
        for version in PYTHON_VERSIONS if native else []:
            options = ["--no-deps", "--only-binary=:all:", f"--python-version={version}"]
            files = self.download(work, work / "files", *options, *native)
        hashes = {}
        for file in files:
            hashes.setdefault(requirement(file), []).append(f" \\\n    --hash=sha256:{sha256(file)}")
        lines = (f"{package}{''.join(options)}\n" for package, options in sorted(hashes.items()))
        (program.locks / "requirements.txt").write_text("".join(lines))

    def install(self, program, work, folder):
        pinned = ["--no-deps", "--require-hashes", "--requirement", lock_file(program, "requirements.txt")]
        files, mirror, lib = None, mirror_folder(), folder / "lib"
        if mirror:
            try:
                files = self.download(work, work / "mirror", "--no-index", "--find-links", mirror, *pinned)
            except FetchError as error:
                if "No matching distribution" not in str(error):
                    raise
        lib.mkdir()
        for file in files or self.download(work, work / "files", *pinned):
            if file.suffix == ".whl":
                zipfile.ZipFile(file).extractall(lib)
            else:
                self.unpack_sources(file, lib)
        for source in self.sources(program):
            shutil.copyfile(source, lib / source.name)
        # The tested processes cannot write bytecode to this folder.
        run(PYTHON, "-m", "compileall", "-q", lib)
        publish_script(program, f'{PYTHON} -E -S "$lib/{program.main.name}"', work, folder)

    def unpack_sources(self, file, lib):
        with tarfile.open(file) as archive:
            for member in archive:
                parts = Path(member.name).parts[1:]
                parts = parts[1:] if parts[:1] == ("src",) else parts
                if member.isfile() and len(parts) > 1 and ".." not in parts and parts[0] not in ("docs", "tests"):
                    lib.joinpath(*parts).parent.mkdir(parents=True, exist_ok=True)
                    lib.joinpath(*parts).write_bytes(archive.extractfile(member).read())


class Debian:
    """Copies one program from a Debian package. The package is not installed."""

    def inputs(self, program):
        return [program.locks / SUMS]

    def download(self, program, work):
        run("apt-get", "download", "-qq", "-o", "APT::Sandbox::User=root", *program.packages, cwd=work)
        return list(work.glob("*.deb"))

    def pin(self, program, work):
        write_sums(program, self.download(program, work))

    def install(self, program, work, folder):
        if not copy_from_mirror(program, work):
            for package in self.download(program, work):
                verify(program, package, "Debian")
        for package in work.glob("*.deb"):
            run("dpkg-deb", "--extract", package, work / "root")
        publish(program, next(work.glob(f"root/usr/*bin/{program.executable}")), folder)


class Conda:
    """Unpacks packages of conda-forge with their shared libraries. Their link scripts do not run."""

    def inputs(self, program):
        return [program.locks / SUMS]

    def download(self, work, *arguments):
        options = ["--yes", "--quiet", "--download-only", "--override-channels", "--channel", "conda-forge"]
        env = {"MAMBA_ROOT_PREFIX": str(work / "mamba"), "CONDA_PKGS_DIRS": str(work / "files")}
        run("micromamba", "create", *options, "--prefix", work / "unused", *arguments, env=env)
        return [*work.glob("files/**/*.conda"), *work.glob("files/**/*.tar.bz2")]

    def pin(self, program, work):
        write_sums(program, self.download(work, *program.packages))

    def install(self, program, work, folder):
        if copy_from_mirror(program, work):
            files = [work / name for name in read_sums(program)]
        else:
            builds = [name.removesuffix(".conda").removesuffix(".tar.bz2") for name in read_sums(program)]
            files = self.download(work, *("=".join(build.rsplit("-", 2)) for build in builds))
        for number, file in enumerate(files):
            verify(program, file, "conda-forge")
            run("micromamba", "package", "extract", file, work / str(number))
            shutil.rmtree(work / str(number) / "info")
            run("cp", "--archive", f"{work / str(number)}/.", folder / "partial")
        for part in sorted((folder / "partial").iterdir(), key=lambda part: part.name == "bin"):
            part.rename(folder / part.name)
        (folder / "partial").rmdir()


BUILDERS = {"go": Go(), "cargo": Cargo(), "maven": Maven(), "pypi": Pypi(), "debian": Debian(), "conda": Conda()}

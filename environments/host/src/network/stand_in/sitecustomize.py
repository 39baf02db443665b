"""Makes each TLS context of Python trust the authority of the run, besides the authorities that it loads.

An SDK can name its own bundle, which no variable overrides. Python imports this module at its start, because the run
puts its folder in front of PYTHONPATH. The module imports no TLS library itself, since gevent must patch them first.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

FOLDER = os.path.dirname(os.path.abspath(__file__))
AUTHORITY = os.path.join(FOLDER, "authority.pem")
CONTEXTS = {"ssl": "SSLContext", "OpenSSL.SSL": "Context"}


def extend(module: "Any") -> None:
    context = getattr(module, CONTEXTS[module.__name__])
    load = context.load_verify_locations

    def with_authority(method: "Any") -> "Any":
        def load_both(self: "Any", *arguments: "Any", **named: "Any") -> None:
            method(self, *arguments, **named)
            load(self, AUTHORITY)

        return load_both

    for name in ("load_verify_locations", "set_default_verify_paths"):
        setattr(context, name, with_authority(getattr(context, name)))


class Finder:
    """Extends a TLS library when the program imports it."""

    def find_spec(self, name: str, path: "Any" = None, target: "Any" = None) -> "Any":
        if name not in CONTEXTS:
            return None
        # An earlier finder has had its turn, and may be the caller.
        later = [it for it in sys.meta_path[sys.meta_path.index(self) + 1 :] if hasattr(it, "find_spec")]
        spec: Any = next(filter(None, (finder.find_spec(name, path, target) for finder in later)), None)
        if spec is not None and hasattr(spec.loader, "exec_module"):
            execute = spec.loader.exec_module

            def execute_and_extend(module: "Any") -> None:
                execute(module)
                # The modules of an archive share their loader.
                if module.__name__ == name:
                    extend(module)

            spec.loader.exec_module = execute_and_extend
        return spec


def import_hidden_module() -> None:
    """Imports the module of the same name that the program or its distribution may have."""
    sys.path[:] = [entry for entry in sys.path if os.path.abspath(entry) != FOLDER]
    own = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, own)


for imported in CONTEXTS.keys() & sys.modules.keys():
    extend(sys.modules[imported])
sys.meta_path.insert(0, Finder())
import_hidden_module()

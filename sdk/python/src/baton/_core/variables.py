"""The warning for a misspelled `BATON_*` variable. A port of `cli-common/src/variables.rs`."""

import os

from .log import log

_NAMES = (
    "AUTH_JWT_TOKEN", "CACERT", "CERT", "CLOSE_TIMEOUT", "COMMAND_TIMEOUT", "DIAL_TIMEOUT", "ENDPOINTS",
    "ENDPOINT_ORDER", "INSECURE_SKIP_TLS_VERIFY", "INSECURE_TRANSPORT", "KEY", "LABEL", "PASSWORD",
    "SESSION_GRACE", "STOP_MARGIN", "TTL", "USER",
)  # fmt: skip
_reported: set[str] = set()


def warn_of_typos() -> None:
    """Logs each misspelled variable, once in the life of the process."""
    for variable in list(os.environ):
        if variable not in _reported and (name := meant(variable)):
            _reported.add(variable)
            log.warning("ignoring the unrecognized variable %s. Did you mean BATON_%s?", variable, name)


def meant(variable: str) -> str | None:
    """Returns the name that `variable` misspells: by its case and one edit, or two in a long name."""
    typed = variable[len("BATON_") :]
    if not variable.startswith("BATON_") or typed in _NAMES:
        return None
    return next((name for name in _NAMES if _is_near(typed.upper(), name, 1 if len(name) < 8 else 2)), None)


def _is_near(a: str, b: str, edits: int) -> bool:
    if not a or not b:
        return len(a) + len(b) <= edits
    if a[0] == b[0]:
        return _is_near(a[1:], b[1:], edits)

    def skip(i: int, j: int) -> bool:
        return _is_near(a[i:], b[j:], edits - 1)

    is_swap = a[1:2] == b[0] and b[1:2] == a[0]
    return edits > 0 and (skip(1, 0) or skip(0, 1) or skip(1, 1) or (is_swap and skip(2, 2)))

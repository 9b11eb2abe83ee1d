"""What may be copied, and what may travel to another process."""

import pickle
from typing import ClassVar, NoReturn, Self

from ..errors import Invalid
from .config import Config


class Shared:
    """Live state, which `copy` shares instead of duplicating."""

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, memo: object) -> Self:
        return self


class ProcessLocal(Shared):
    """State that belongs to the session or the event loop of one process, and therefore refuses to be pickled."""

    # Completes "cannot pickle ...": the object, and what to pass instead.
    _refusal: ClassVar[tuple[str, str]]

    def __reduce__(self) -> NoReturn:
        raise refusal(*self._refusal)


def refusal(what: str, remedy: str) -> Invalid:
    return Invalid(f"cannot pickle {what}: it belongs to this process; {remedy}")


def check_settings(config: Config) -> None:
    """Names the option that cannot be pickled, which the pickler's own error would not do."""
    for option, items in (("hooks", config.hooks), ("push_middleware", config.push_middleware)):
        for item in items:
            try:
                pickle.dumps(item)
            except Exception as error:
                raise Invalid(
                    f"cannot pickle the client: its option {option} contains {item!r}, which cannot be pickled; "
                    "define it at the top level of a module without unpicklable state, or create a client in the "
                    "other process"
                ) from error

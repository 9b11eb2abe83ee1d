"""Names from arbitrary strings."""

import re

from ..errors import Invalid
from ..records import Data

_RESERVED = re.compile(r"[\x00-\x1f%/:+\ud800-\udfff]")


def name(*parts: Data) -> str:
    """Builds a name from arbitrary strings, such as a URL. It is valid for every recipe, and the same in all clients.

    Different parts give independent names, whereas a holder of the lock `docs/intro` blocks the lock `docs`.
    """
    if not parts or not all(isinstance(part, (str, bytes)) for part in parts):
        raise Invalid(f"invalid name parts {parts!r:.100}: expected at least one str or bytes")
    joined = ":".join(map(_escape, parts))
    return "baton%2Erecipes" if joined == "baton.recipes" else re.sub("^-", "%2D", joined)


def _escape(part: Data) -> str:
    def encode(match: re.Match[str]) -> str:
        code = ord(match[0])
        # In decoded bytes, a surrogate stands for a byte that is not valid UTF-8.
        return f"%u{code:04X}" if code > 0xFF and isinstance(part, str) else f"%{code & 0xFF:02X}"

    return _RESERVED.sub(encode, part if isinstance(part, str) else part.decode(errors="surrogateescape")) or "%"

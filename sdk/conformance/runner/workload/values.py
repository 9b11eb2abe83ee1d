"""Values that an encoder, a decoder or a proxy is likely to mishandle."""

import json
import random

TEXTS = (
    "plain",
    'a "quoted" back\\slash\\',
    "line\nbreak\r\n\ttab",
    "nul\0byte",
    "\ufeffbyte order mark",
    "Gr\u00fc\u00dfe, \u4e16\u754c \U0001f980",
    "separator\u2028",
    "</script> & %s %d {0} ${x}",
    '": 12345678901234567890, "',
)
_LARGE_INTEGERS = (2**53 + 1, 1234567890123456789, 1234567890123456800, 2**60, 2**63 - 1, -(2**63), 2**64 - 1)
_SCALARS = (True, "", 0, -1, 0.1, 1e-7, 1.5e300, 2**53 - 1, *TEXTS, *_LARGE_INTEGERS, None)
_NAMES = ("", "__proto__", "toJSON", "a.b", "\u00e9")
_BYTES = (b"", b"\0", b"\xff\xfe", b"\xc3", b"\xed\xa0\x80", b"\xef\xbb\xbf", b"\r\n", bytes(range(256)))
#: Larger than a call that an SDK puts in a batch, and smaller than the limit of an output.
_LARGE_SIZE = 40_000


def _value(rng: random.Random, depth: int) -> object:
    kind = rng.randrange(3) if depth else 0
    if kind == 0:
        return rng.choice(_SCALARS)
    items = [_value(rng, depth - 1) for _ in range(rng.randrange(4))]
    return items if kind == 1 else dict(zip(rng.sample(_NAMES, len(items)), items, strict=True))


def payload(rng: random.Random, number: int, *, is_large: bool) -> bytes:
    """Returns a JSON object or binary data. The first digits are `number`."""
    padding = "x" * _LARGE_SIZE if is_large else ""
    if rng.random() < 0.2:
        return f"{number}:{padding}".encode() + rng.choice(_BYTES)
    value = _value(rng, 2)
    return json.dumps({"number": number, "value": value, "padding": padding}, ensure_ascii=rng.random() < 0.5).encode()

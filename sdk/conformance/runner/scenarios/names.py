"""Scenario 38: the name function."""

import random
import re
from collections.abc import Sequence

from ..case import case
from ..trial import Trial
from ..waiting import expect

_VECTORS = {
    ("page", "https://example.com/docs"): "page:https%3A%2F%2Fexample.com%2Fdocs",
    ("a:b",): "a%3Ab",
    ("a", "b"): "a:b",
    ("",): "%",
    ("", "%", ""): "%:%25:%",
    ("c++ \0\n\x1f\x7f",): "c%2B%2B %00%0A%1F\x7f",
    ("K\u00f6ln", "Ko\u0308ln", "\U0001f980\ufffd"): "K\u00f6ln:Ko\u0308ln:\U0001f980\ufffd",
    ("baton.recipes",): "baton%2Erecipes",
    ("-1", "-2"): "%2D1:-2",
    ("baton.recipes", "a"): "baton.recipes:a",
}
_PIECES = (*"%/:+.\\ aA0\0\t\x1f\x7f\x80\u00e9\u2028\ufeff\ufffd\uffff\U0001f980", "%2F", "%u", "baton.recipes")
_RANDOM_NAMES = 100


def _name(parts: Sequence[str]) -> str:
    """The definition in docs/internals/key-layout.md, for valid Unicode."""
    name = ":".join(re.sub(r"[%/:+\x00-\x1f]", lambda found: f"%{ord(found[0]):02X}", part) or "%" for part in parts)
    return "baton%2Erecipes" if name == "baton.recipes" else re.sub("^-", "%2D", name)


@case(38, quick=True)
async def name_function(t: Trial) -> None:
    """Every client builds the same name from the same strings."""
    rng = random.Random(0)
    drawn = [
        tuple("".join(rng.choices(_PIECES, k=rng.randrange(5))) for _ in range(rng.randint(1, 3))) for _ in range(_RANDOM_NAMES)
    ]
    driver = await t.driver()
    for parts, expected in ({parts: _name(parts) for parts in drawn} | _VECTORS).items():
        found = (await driver.send("name", parts=parts).ends_with(None)).fields.get("name")
        expect(found == expected, f"the name of {parts!r} is {found!r}, expected {expected!r}")

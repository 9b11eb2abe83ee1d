"""Names from arbitrary strings, and what a name leaves on the server."""

import pytest

import baton

NAMES = {
    "page:https%3A%2F%2Fexample.com%2Fdocs": ["page", "https://example.com/docs"],
    "page:https%3A%2F%2Fexample.com%2Fdocs%2Fintro": ["page", "https://example.com/docs/intro"],
    "%:%25": ["", "%"],
    "a%3Ab": ["a:b"],
    "a:b": ["a", b"b"],
    "%2Breaders": ["+readers"],
    "baton%2Erecipes": ["baton.recipes"],
    "%00%FF\u00e9\ufffd": [b"\x00\xff" + "\u00e9\ufffd".encode()],
    "%uDCFF\U0001f600": ["\udcff\U0001f600"],
}


def test_names_from_arbitrary_strings_are_valid_and_independent(client: baton.Client) -> None:
    for expected, parts in NAMES.items():
        assert baton.name(*parts) == expected
        assert client.lock(expected).acquire(blocking=False)
        assert client.semaphore(expected, 1).acquire(blocking=False)


@pytest.mark.parametrize("parts", [[], ["order", 42]])
def test_name_needs_strings(parts: list[str]) -> None:
    with pytest.raises(baton.Invalid):
        baton.name(*parts)


def test_status_names_the_holder_of_a_nested_name(client: baton.Client, name: str) -> None:
    with client.lock(f"{name}/intro") as nested:
        status = client.lock(name).status()
        assert (status.holders, client.election(name).leader()) == ([], None)
    assert [(each.key, each.token, each.session) for each in status.blockers] == [
        (nested.key.decode(), nested.token, client.session_id)
    ]


def test_semaphore_can_be_deleted_only_while_idle(client: baton.Client, name: str) -> None:
    semaphore = client.semaphore(name, 2)
    with semaphore, pytest.raises(baton.Conflict):
        semaphore.delete()
    assert semaphore.delete()
    assert semaphore.status().limit is None

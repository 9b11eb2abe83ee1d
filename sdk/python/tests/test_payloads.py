"""A value arrives with its content intact, or is refused before anything is sent."""

import asyncio
import dataclasses
import enum
import json
import math
from collections import ChainMap, UserDict, UserString, deque
from collections.abc import Callable
from types import MappingProxyType
from typing import Any

import pytest
from support import Proxy, run_under

import baton
from baton.testing import Server

CYCLE: list[object] = []
CYCLE.append(CYCLE)
MAPPINGS = [kind({"a": 1}) for kind in (dict, frozendict, MappingProxyType, UserDict, ChainMap)]
NOT_LISTS = [*MAPPINGS, "ab", UserString("ab"), b"ab", bytearray(b"ab"), memoryview(b"ab"), baton.NewJob("a")]
LIST_PARAMETERS: dict[str, Callable[[baton.Client, Any], object]] = {
    "jobs": lambda client, value: client.queue("q").push_many(value),
    "parts": lambda client, value: client.queue("q").push_batch(value, ["then"]),
    "then": lambda client, value: client.queue("q").push_batch([], value),
    "ids": lambda client, value: client.queue("q").revive(value),
    "states": lambda client, value: client.queue("q").purge(value),
    "middleware": lambda client, value: client.queue("q").worker(print, middleware=value),
    "also": lambda client, value: client.lock("l", also=value),
    "names": lambda client, value: client.shards("s", names=value),
    "endpoints": lambda client, value: baton.Client(value),
    "arguments": lambda client, value: Server(value),
}


class Color(enum.Enum):
    RED = ("red", 1)


@dataclasses.dataclass
class Box:
    content: object


class Delegating(dict[str, int]):
    """Keeps its items elsewhere, so `json.dumps` takes it for empty."""

    def items(self) -> Any:
        return {"a": 1}.items()


def type_name(value: object) -> str:
    return type(value).__name__


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        *((mapping, {"a": 1}) for mapping in (*MAPPINGS, Delegating())),
        ((1, 0.1, None, True, 2**70), [1, 0.1, None, True, 2**70]),
        ({2: "a", 0.5: "b", None: "c", True: "d"}, {"2": "a", "0.5": "b", "null": "c", "true": "d"}),
        (Color.RED, ["red", 1]),
    ],
    ids=type_name,
)
def test_value_arrives_intact(client: baton.Client, name: str, value: object, expected: object) -> None:
    jobs = client.queue(name)
    assert json.loads(jobs.job(jobs.push([value]).id).data) == [expected]


@pytest.mark.parametrize(
    ("value", "message"),
    [
        (map(str, [1]), r"type map; convert it with list\(\)"),
        ({1}, r"type set; convert it with list\(\)"),
        ({"a": 1}.values(), r"type dict_values; convert it with list\(\)"),
        (deque([1]), r"type deque; convert it with list\(\)"),
        (b"a", "type bytes; .* encode them as text"),
        (object(), "type object; pass str, bytes, a dataclass or a JSON value"),
        (baton.NewJob("a"), "NewJob is only for push_many"),
        (math.nan, "the float nan; pass None"),
        ({math.inf: 1}, "the float inf; pass None"),
        ({(1, 2): 1}, r"key of type tuple; convert it with str\(\)"),
        ({1: "a", "1": "b"}, "two keys of a dict become '1'"),
        ({"null": "a", None: "b"}, "two keys of a dict become 'null'"),
        (frozendict({1: "a", "1": "b"}), "two keys of a frozendict become '1'"),
        (Box({1: "a", "1": "b"}), "two keys of a dict become '1'"),
        (CYCLE, "contains a cycle"),
    ],
    ids=type_name,
)
def test_value_that_json_would_lose_refuses_the_whole_push(proxy: Proxy, value: object, message: str) -> None:
    with baton.Client(proxy.endpoint) as client, pytest.raises(baton.Invalid, match=f"invalid payload: .*{message}"):
        client.queue("q").push_many(["valid", {"nested": [value]}])
    assert not proxy.requests


def test_deep_value_arrives_intact(client: baton.Client, name: str) -> None:
    value: object = 0
    for _ in range(1000):
        value = {"a": [value]}
    jobs = client.queue(name)
    assert jobs.job(jobs.push(value).id).data == b'{"a": [' * 1000 + b"0" + b"]}" * 1000


@pytest.mark.parametrize("value", NOT_LISTS, ids=type_name)
def test_single_value_is_not_taken_for_a_list_of_jobs(proxy: Proxy, value: Any) -> None:
    async def push() -> None:
        async with baton.aio.Client(proxy.endpoint) as client:
            await client.queue("q").push_many(value)

    with pytest.raises(baton.Invalid, match=f"expected a list, not {type_name(value)}; .*wrap it in a list"):
        asyncio.run(push())
    assert not proxy.requests


@pytest.mark.parametrize("parameter", LIST_PARAMETERS)
def test_list_parameter_refuses_a_mapping(client: baton.Client, parameter: str) -> None:
    with pytest.raises(baton.Invalid, match=f"invalid {parameter}: expected a list, not frozendict"):
        LIST_PARAMETERS[parameter](client, frozendict({"127.0.0.1:1": 1}))


def test_follow_ups_refuse_a_mapping(client: baton.Client, name: str) -> None:
    with pytest.raises(baton.Invalid, match="invalid parts: expected a list, not frozendict"):
        run_under(client, "job", name, lambda job: job.then_push_batch("", frozendict(a=1), ["then"]))


def test_iterator_of_jobs_is_pushed_in_order(client: baton.Client, name: str) -> None:
    jobs = client.queue(name)
    assert [jobs.job(pushed.id).data for pushed in jobs.push_many(map(str, range(2)))] == [b"0", b"1"]

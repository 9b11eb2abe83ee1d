"""Python evaluates annotations on demand, as `inspect.signature` and `mock.create_autospec` do."""

import inspect
from types import ModuleType

import pytest

import baton


@pytest.mark.parametrize("module", [baton, baton.aio])
def test_public_annotations_can_be_evaluated(module: ModuleType) -> None:
    for _, public in inspect.getmembers(module, inspect.isclass):
        for annotated in (public, *dict(inspect.getmembers(public, inspect.isfunction)).values()):
            inspect.get_annotations(annotated)

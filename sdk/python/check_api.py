"""Reports breaking changes between two source directories. Griffe's command line only compares Git references.

Griffe compares names, parameters, defaults and base classes. It does not compare type annotations.
"""

import sys

import griffe


class IgnoreInitializers(griffe.Extension):
    """Hides the right side of `self.name = ...`, which Griffe would compare as if it were a public constant."""

    def on_attribute_instance(self, *, attr: griffe.Attribute, **_: object) -> None:
        if attr.labels == {"instance-attribute"}:
            attr.value = None


def drops_only_generic(breakage: griffe.Breakage) -> bool:
    """Returns whether a class has replaced its base `Generic` with type parameters, which imply that base."""
    return (
        isinstance(breakage, griffe.ClassRemovedBaseBreakage)
        and isinstance(breakage.obj, griffe.Class)
        and bool(breakage.obj.type_parameters)
        and all(base in breakage.new_value or str(base).startswith("Generic[") for base in breakage.old_value)
    )


def widens_a_literal(breakage: griffe.Breakage) -> bool:
    """Returns whether a `Literal` alias has only gained values, which is like a new member of an enum."""
    old, new = str(breakage.old_value), str(breakage.new_value)
    if not (old.startswith("Literal[") and new.startswith("Literal[")):
        return False
    return set(old[8:-1].split(", ")) <= set(new[8:-1].split(", "))


def is_intended(breakage: griffe.Breakage) -> bool:
    """Returns whether the changelog has an upgrade step for the break. Remove the breaks after a release."""
    return isinstance(breakage, griffe.ParameterChangedDefaultBreakage) and breakage.new_value.name == "missed"


def main() -> int:
    extensions = griffe.load_extensions(IgnoreInitializers)
    old, new = (
        griffe.load("baton", search_paths=[path], extensions=extensions, allow_inspection=False, resolve_aliases=True)
        for path in sys.argv[1:]
    )
    breakages = [
        each
        for each in griffe.find_breaking_changes(old, new)
        if not (widens_a_literal(each) or drops_only_generic(each) or is_intended(each))
    ]
    for breakage in breakages:
        print(breakage.explain(), file=sys.stderr)
    return 1 if breakages else 0


if __name__ == "__main__":
    sys.exit(main())

# Parses the arguments of a `check` script, which select its parts. The default is all of them.
# `lint` includes formatting and types, and needs no server.
# shellcheck shell=bash
parts=${*:-lint test install}
if [[ ! "$parts " =~ ^((lint|test|install) )+$ ]]; then
    echo "usage: $0 [lint] [test] [install]" >&2
    exit 2
fi
wants() { [[ $parts = *$1* ]]; }

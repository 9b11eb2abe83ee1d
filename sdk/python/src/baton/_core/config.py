"""Client options, from arguments and environment variables."""

import inspect
import os
import re
import socket
import sys
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Literal, TypedDict

from ..errors import Invalid
from ..hooks import Hook
from ..records import PushMiddleware
from . import variables, wire

_PREFIXES = ("BATON_", "BATONCTL_", "ETCDCTL_")
_BATON_ONLY = ("endpoint_order", "ttl", "label", "close_timeout", "stop_margin", "session_grace")
# Applies with any scheme, as in batonctl.
_DEFAULT_PORT = 2379
_ENDPOINT = re.compile(r"(?:(https?)://)?(?:\[([0-9A-Fa-f:.]+)\]|([\w.-]+))(?::(\d{1,5}))?/?", re.ASCII)
_UNITS = {"ns": 1e-9, "us": 1e-6, "\u00b5s": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0}
_DURATION_PART = rf"(\d+(?:\.\d*)?|\.\d+)({'|'.join(_UNITS)})"
_BOOLEANS = {"1": True, "t": True, "true": True, "0": False, "f": False, "false": False}


class Options(TypedDict, total=False):
    """Keyword arguments of a client. All but the last two default to the `BATON_*` variable of the same name."""

    endpoint_order: Literal["random", "listed"] | None
    """`listed` prefers the first endpoint, such as the nearest member. Default: `random`, which spreads the clients."""
    ttl: float | None
    """Seconds for which the holds outlive a crashed client. Default: 10."""
    label: str | None
    """Description that operators see beside the holds. Default: user, host, PID and program."""
    cacert: str | os.PathLike[str] | None
    cert: str | os.PathLike[str] | None
    key: str | os.PathLike[str] | None
    insecure_skip_tls_verify: bool | None
    user: str | None
    """`name`, or `name:password` if `password` is not set."""
    password: str | None
    auth_jwt_token: str | None
    dial_timeout: float | None
    """Seconds for each attempt to connect. Default: `command_timeout`."""
    command_timeout: float | None
    """Seconds for which a call is retried. Default: 10."""
    close_timeout: float | None
    """Seconds for which `close` waits for running work. Default: 30."""
    stop_margin: float | None
    """Minimum seconds between the loss signal and the session's expiry. Default: a tenth of the TTL. At most half."""
    session_grace: float | None
    """Seconds for which a session that misses its deadline is suspended instead of lost. Default: 0, which is off."""
    hooks: Sequence[Hook] | None
    """Observers of the session's state, acquisitions, holds and jobs."""
    push_middleware: Sequence[PushMiddleware] | None
    """Functions that edit the headers of each pushed job and follow-up. They run in order, in the caller's context."""


@dataclass(frozen=True)
class Endpoint:
    host: str
    port: int
    tls: bool

    @property
    def authority(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def __str__(self) -> str:
        return f"{'https' if self.tls else 'http'}://{self.authority}"


@dataclass(frozen=True)
class Config:
    endpoints: tuple[Endpoint, ...]
    shuffles: bool
    ttl: float
    label: str
    cacert: str
    cert: str
    key: str
    skip_verify: bool
    user: str
    password: str = field(repr=False)
    token: str = field(repr=False)
    dial_timeout: float
    command_timeout: float
    close_timeout: float
    stop_margin: float
    session_grace: float
    hooks: tuple[Hook, ...]
    push_middleware: tuple[PushMiddleware, ...]


def load(endpoints: str | Sequence[str] | None, options: Options) -> Config:
    """Resolves and validates the options without any IO."""
    for name in options:
        if name not in Options.__annotations__:
            raise TypeError(f"unknown client option {name!r}: the options are {', '.join(Options.__annotations__)}")
    variables.warn_of_typos()
    cacert, cert, key = (_text(options, name) for name in ("cacert", "cert", "key"))
    if bool(cert) != bool(key):
        raise Invalid(f"cert {cert!r} and key {key!r} must be set together")
    skip_verify = _flag(options, "insecure_skip_tls_verify") or False
    plaintext = _flag({}, "insecure_transport")
    tls = bool(cacert or cert or skip_verify) if plaintext is None else not plaintext
    user, password, token = _credentials(options)
    ttl, margin = _duration(options, "ttl", 10), _duration(options, "stop_margin", 0, positive=False)
    if margin > ttl / 2:
        name = _variable("stop_margin")[0] if options.get("stop_margin") is None else "stop_margin"
        raise Invalid(f"invalid {name} {margin:g} s: must be at most half of the TTL {ttl:g} s; raise the TTL")
    hooks = options.get("hooks") or ()
    if not isinstance(hooks, Sequence) or not all(isinstance(hook, Hook) for hook in hooks):
        raise Invalid(f"invalid hooks {hooks!r}: expected a list of baton.Hook instances")
    middleware = options.get("push_middleware") or ()
    if not isinstance(middleware, Sequence) or not all(
        callable(each) and not inspect.iscoroutinefunction(each) for each in middleware
    ):
        raise Invalid(f"invalid push_middleware {middleware!r}: expected a list of plain functions")
    command_timeout = _duration(options, "command_timeout", 10)
    return Config(
        endpoints=_endpoints(endpoints, tls),
        shuffles=_endpoint_order(options) == "random",
        ttl=ttl,
        label=_text(options, "label"),
        cacert=cacert,
        cert=cert,
        key=key,
        skip_verify=skip_verify,
        user=user,
        password=password,
        token=token,
        dial_timeout=_duration(options, "dial_timeout", command_timeout),
        command_timeout=command_timeout,
        close_timeout=_duration(options, "close_timeout", 30, positive=False),
        stop_margin=margin,
        session_grace=_duration(options, "session_grace", 0, positive=False),
        hooks=tuple(hooks),
        push_middleware=tuple(middleware),
    )


def default_label() -> str:
    user = os.environ.get("USER") or os.environ.get("LOGNAME") or os.environ.get("USERNAME")
    if not user and sys.platform != "win32":
        user = f"uid {os.getuid()}"
    # The arguments are left out because they may contain secrets.
    program = os.path.basename(sys.argv[0]) if sys.argv and sys.argv[0] not in ("", "-", "-c") else "python"
    return f"{user}@{socket.gethostname()} pid {os.getpid()}: {program}".encode(errors="replace").decode()


def _variable(option: str) -> tuple[str, str]:
    """Returns the name and value of the environment variable that sets an option. The value is empty if none does."""
    for prefix in _PREFIXES[:1] if option in _BATON_ONLY else _PREFIXES:
        name = prefix + option.upper()
        if os.environ.get(name):
            return name, os.environ[name]
    return option, ""


def _text(options: Options, option: str) -> str:
    value = options.get(option)
    if value is None:
        return _variable(option)[1]
    if not isinstance(value, (str, os.PathLike)):
        raise Invalid(f"invalid {option}: expected str, not {type(value).__name__}")
    return str(os.fspath(value))


def _flag(options: Options, option: str) -> bool | None:
    value = options.get(option)
    if isinstance(value, bool):
        return value
    if value is not None:
        raise Invalid(f"invalid {option} {value!r}: expected True or False")
    name, text = _variable(option)
    if text and text.lower() not in _BOOLEANS:
        raise Invalid(f"invalid {name} {text!r}: expected true or false")
    return _BOOLEANS.get(text.lower())


def _duration(options: Options, option: str, default: float, *, positive: bool = True) -> float:
    value = options.get(option)
    if value is not None:
        return wire.seconds(option, value, positive=positive)  # type: ignore[arg-type]
    name, text = _variable(option)
    if not text:
        return default
    total = sum(float(number) * _UNITS[unit] for number, unit in re.findall(_DURATION_PART, text))
    if not re.fullmatch(f"0|(?:{_DURATION_PART})+", text) or (positive and total <= 0):
        kind = "positive" if positive else "non-negative"
        raise Invalid(f"invalid {name} {text!r}: expected a {kind} duration with a unit, such as 2s or 1m30s")
    return total


def _credentials(options: Options) -> tuple[str, str, str]:
    token = _text(options, "auth_jwt_token")
    # An explicit user takes precedence over a token from the environment.
    if token and (options.get("auth_jwt_token") or not options.get("user")):
        if not re.fullmatch(r"[ -~]+", token):
            raise Invalid("invalid auth_jwt_token: expected one line of printable ASCII")
        return "", "", token
    user, password = _text(options, "user"), _text(options, "password")
    if ":" in user and (not password or (options.get("user") and options.get("password") is None)):
        user, _, password = user.partition(":")
    elif user and not password:
        raise Invalid(f"user {user!r} has no password: pass password, or set BATON_PASSWORD")
    return user, password, ""


def _endpoint_order(options: Options) -> str:
    name = _variable("endpoint_order")[0] if options.get("endpoint_order") is None else "endpoint_order"
    return wire.choice(name, _text(options, "endpoint_order").strip().lower() or "random", ("random", "listed"))


def _endpoints(given: str | Sequence[str] | None, tls: bool) -> tuple[Endpoint, ...]:
    if given is None:
        given = _variable("endpoints")[1] or "127.0.0.1:2379"
    listed = given.split(",") if isinstance(given, str) else wire.many("endpoints", given)
    texts = [str(text).strip() for text in listed]
    found = tuple(dict.fromkeys(_endpoint(text, tls) for text in texts if text))
    if not found:
        raise Invalid(f"invalid endpoints {given!r}: expected at least one host:port")
    return found


def _endpoint(text: str, tls: bool) -> Endpoint:
    if "@" in text:
        raise Invalid("an endpoint must not contain credentials: pass user and password instead")
    match = _ENDPOINT.fullmatch(text)
    if not match:
        # A wrong line ending in an env file can append the password's variable.
        shown = re.sub(r"(?s)=.*", "=***", text)
        raise Invalid(f"invalid endpoint {shown!r}: expected host:port, optionally after http:// or https://")
    if match[1]:
        tls = match[1] == "https"
    port = int(match[4] or _DEFAULT_PORT)
    if not 0 < port < 65536:
        raise Invalid(f"invalid endpoint {text!r}: the port must be between 1 and 65535")
    return Endpoint(match[2] or match[3], port, tls)

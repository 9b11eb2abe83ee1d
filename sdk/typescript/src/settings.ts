// Client configuration: arguments first, then BATON_*, BATONCTL_* and ETCDCTL_* variables.

import { hostname, userInfo } from "node:os";
import { basename } from "node:path";

import { Invalid } from "./errors.js";
import type { Hook } from "./hooks.js";
import type { PushMiddleware } from "./push.js";
import * as validate from "./validate.js";
import { warnOfTypos } from "./variables.js";

/** Receives the problems that background work cannot throw to a caller. `console` and most logging libraries fit. */
export interface Logger {
  warn(message: string): void;
  /** Receives expected events, such as a running job that an operator has cancelled. */
  info?(message: string): void;
}

/** The order in which a client prefers its endpoints, and the addresses of each name. */
export type EndpointOrder = "random" | "listed";

/** Options of a client. An unset option is read from the environment. Durations are in milliseconds. */
export interface ClientOptions {
  /** Addresses of the members, as a list or comma-separated. Default: `127.0.0.1:2379`. */
  endpoints?: string | readonly string[] | undefined;
  /** `listed` prefers the first endpoint, such as the nearest member. Default: `random`, which spreads clients over the members. */
  endpointOrder?: EndpointOrder | undefined;
  /** TTL of the session: how long holds outlive a process that has crashed. Default: 10 s. */
  ttl?: number | undefined;
  /** Description of this process that operators see beside its holds. Default: `user@host pid 4711: program`. */
  label?: string | undefined;
  /** Path of the CA bundle (PEM) that verifies the members. */
  cacert?: string | undefined;
  /** Path of the client certificate (PEM). */
  cert?: string | undefined;
  /** Path of the private key (PEM) for `cert`. */
  key?: string | undefined;
  /** Skips the verification of server certificates. For testing only. */
  insecureSkipTlsVerify?: boolean | undefined;
  /** User to log in as: `name`, or `name:password` if `password` is unset. */
  user?: string | undefined;
  password?: string | undefined;
  /** JSON Web Token to authenticate with, instead of `user`. */
  authJwtToken?: string | undefined;
  /** Timeout for connecting to one endpoint, including the TLS handshake. The client also tries the next one after 1 to 1.5 s. Default: `commandTimeout`. */
  dialTimeout?: number | undefined;
  /** Timeout for a non-blocking call, including its retries. Default: 10 s. */
  commandTimeout?: number | undefined;
  /** Maximum time for which `close` waits for running callbacks and handlers. May be 0. Default: 30 s. */
  closeTimeout?: number | undefined;
  /**
   * Minimum time between the loss signal and the moment when the server can expire the session. At most half of the TTL. The default,
   * and the least that takes effect, is the server's margin: a tenth of the TTL.
   */
  stopMargin?: number | undefined;
  /** Time for which a session whose deadline has passed is suspended instead of lost; see `Hold.resume`. Default: 0. */
  sessionGrace?: number | undefined;
  /** Observers for metrics and tracing, called in order. */
  hooks?: readonly Hook[] | undefined;
  /** Functions that edit the headers of each pushed job and follow-up, called in order. */
  pushMiddleware?: readonly PushMiddleware[] | undefined;
  /** Default: `console.warn` for warnings, and nothing else. */
  logger?: Logger | undefined;
}

export interface TlsSettings {
  cacert: string | undefined;
  cert: string | undefined;
  key: string | undefined;
  skipVerify: boolean;
}

export interface Settings {
  endpoints: URL[];
  endpointOrder: EndpointOrder;
  ttl: number;
  label: string;
  tls: TlsSettings;
  credentials: { name: string; password: string } | undefined;
  token: string | undefined;
  dialTimeout: number;
  commandTimeout: number;
  closeTimeout: number;
  stopMargin: number;
  sessionGrace: number;
  hooks: readonly Hook[];
  pushMiddleware: readonly PushMiddleware[];
  warn: (message: string) => void;
  info: (message: string) => void;
}

const PREFIXES = ["BATON_", "BATONCTL_", "ETCDCTL_"];
/** Applies with any scheme, as in batonctl. */
const DEFAULT_PORT = "2379";
const ENDPOINT_ORDER = validate.oneOf("random", "listed");
const UNITS: Record<string, number> = { ns: 1e-6, us: 1e-3, µs: 1e-3, μs: 1e-3, ms: 1, s: 1e3, m: 6e4, h: 3.6e6 };
const DURATION_PART = /(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h)/gu;

export function resolveSettings(given: ClientOptions): Settings {
  validate.options(given, {
    endpoints: validate.isObject(given) && typeof given.endpoints === "string" ? validate.text : validate.listOf(validate.text),
    endpointOrder: ENDPOINT_ORDER,
    ttl: validate.millis(1),
    label: validate.text,
    cacert: validate.nonEmpty,
    cert: validate.nonEmpty,
    key: validate.secret,
    insecureSkipTlsVerify: validate.flag,
    user: validate.secret,
    password: validate.secret,
    authJwtToken: validate.secret,
    dialTimeout: validate.millis(1),
    commandTimeout: validate.millis(1),
    closeTimeout: validate.millis(0),
    stopMargin: validate.millis(0),
    sessionGrace: validate.millis(0),
    hooks: validate.listOf(validate.rule("an object whose onState and start are methods, if present", isHook)),
    pushMiddleware: validate.listOf(validate.callable),
    logger: validate.rule("an object with a warn method", (v) => validate.isObject(v) && typeof v.warn === "function"),
  });
  const tls = resolveTls(given);
  const hasTlsSettings = tls.cacert !== undefined || tls.cert !== undefined || tls.skipVerify;
  const isTls = !(variable("INSECURE_TRANSPORT", parseFlag) ?? !hasTlsSettings);
  const token = resolveToken(given);
  // `console.info` would write to the application's standard output.
  const logger: Logger = given.logger ?? { warn: (message) => console.warn(message) };
  const log = (level: keyof Logger) => (message: string) => {
    // A logger that throws or rejects must not end the renewals, or the process.
    Promise.try(() => logger[level]?.(`baton: ${message}`)).catch(() => undefined);
  };
  warnOfTypos(log("warn"));
  const ttl = given.ttl ?? variable("TTL", parseDuration, ["BATON_"]) ?? 10_000;
  const stopMargin = given.stopMargin ?? variable("STOP_MARGIN", parseDurationOrZero, ["BATON_"]) ?? 0;
  if (stopMargin > ttl / 2) {
    const field = given.stopMargin === undefined ? "BATON_STOP_MARGIN" : "stopMargin";
    throw new Invalid(`invalid ${field} ${stopMargin} ms: must be at most half of the TTL of ${ttl} ms; raise the TTL`);
  }
  const commandTimeout = given.commandTimeout ?? variable("COMMAND_TIMEOUT", parseDuration) ?? 10_000;
  return {
    endpoints: parseEndpoints(given.endpoints ?? variable("ENDPOINTS", String) ?? "127.0.0.1:2379", isTls),
    endpointOrder: given.endpointOrder ?? variable("ENDPOINT_ORDER", parseEndpointOrder, ["BATON_"]) ?? "random",
    ttl,
    label: given.label ?? variable("LABEL", String, ["BATON_"]) ?? defaultLabel(),
    tls,
    credentials: token === undefined ? resolveCredentials(given) : undefined,
    token,
    dialTimeout: given.dialTimeout ?? variable("DIAL_TIMEOUT", parseDuration) ?? commandTimeout,
    commandTimeout,
    closeTimeout: given.closeTimeout ?? variable("CLOSE_TIMEOUT", parseDurationOrZero, ["BATON_"]) ?? 30_000,
    stopMargin,
    sessionGrace: given.sessionGrace ?? variable("SESSION_GRACE", parseDurationOrZero, ["BATON_"]) ?? 0,
    hooks: [...(given.hooks ?? [])],
    pushMiddleware: [...(given.pushMiddleware ?? [])],
    warn: log("warn"),
    info: log("info"),
  };
}

function isHook(value: unknown): boolean {
  return (
    validate.isObject(value) && [value.onState, value.start].every((method) => method === undefined || typeof method === "function")
  );
}

function variable<T>(name: string, parse: (value: string, field: string) => T, prefixes = PREFIXES): T | undefined {
  for (const prefix of prefixes) {
    const value = process.env[prefix + name];
    if (value) return parse(value, prefix + name);
  }
  return undefined;
}

function resolveTls(given: ClientOptions): TlsSettings {
  const cert = given.cert ?? variable("CERT", String);
  const key = given.key ?? variable("KEY", String);
  if (cert !== undefined && key === undefined) throw new Invalid("cert requires key: set the option or BATON_KEY");
  if (key !== undefined && cert === undefined) throw new Invalid("key requires cert: set the option or BATON_CERT");
  if (key?.includes("-----BEGIN")) throw new Invalid("invalid key: must be the path of a PEM file, not its content");
  return {
    cacert: given.cacert ?? variable("CACERT", String),
    cert,
    key,
    skipVerify: given.insecureSkipTlsVerify ?? variable("INSECURE_SKIP_TLS_VERIFY", parseFlag) ?? false,
  };
}

function resolveToken(given: ClientOptions): string | undefined {
  // A user in the arguments takes precedence over a token in the environment.
  const token = given.authJwtToken ?? (given.user ? undefined : variable("AUTH_JWT_TOKEN", String));
  if (!token) return undefined;
  if (!/^[ -~]+$/.test(token)) throw new Invalid("invalid authJwtToken: must contain only printable ASCII");
  return token;
}

function resolveCredentials(given: ClientOptions): Settings["credentials"] {
  const user = given.user ?? variable("USER", String);
  if (!user) {
    if (given.password) throw new Invalid("password requires user: set the option or BATON_USER");
    return undefined;
  }
  const password = given.password ?? (given.user?.includes(":") ? undefined : variable("PASSWORD", String));
  if (password !== undefined) return { name: user, password };
  const colon = user.indexOf(":");
  if (colon < 0) throw new Invalid(`user ${validate.show(user)} has no password: set password or BATON_PASSWORD`);
  return { name: user.slice(0, colon), password: user.slice(colon + 1) };
}

function parseEndpoints(given: string | readonly string[], isTls: boolean): URL[] {
  const endpoints = [given].flat().flatMap((list) => list.split(",").map((endpoint) => endpoint.trim()));
  const urls = [...new Set(endpoints)].filter(Boolean).map((endpoint) => parseEndpoint(endpoint, isTls));
  if (urls.length === 0) throw new Invalid(`invalid endpoints ${validate.show(given)}: must name at least one member`);
  return urls;
}

function parseEndpoint(endpoint: string, isTls: boolean): URL {
  if (endpoint.includes("@")) throw new Invalid("invalid endpoint: must not contain credentials; use user and password");
  // A wrong line ending in an env file can append the password's variable.
  const shown = validate.show(endpoint.replace(/=.*/s, "=***"));
  const invalid = (rule: string): Invalid => new Invalid(`invalid endpoint ${shown}: ${rule}`);
  const parts = /^(?:([^:/]+):\/\/)?(\[[^\]]+\]|[^:/?#[\]]+)(?::([^:/]*))?\/?$/.exec(endpoint);
  if (!parts) throw invalid("must be host:port, with an optional http:// or https://");
  const [, scheme, host = "", port = DEFAULT_PORT] = parts;
  if (scheme !== undefined && !/^https?$/i.test(scheme)) throw invalid("the scheme must be http or https");
  if (!/^\d+$/.test(port) || Number(port) < 1 || Number(port) > 65535) {
    throw invalid("the port must be a number from 1 to 65535");
  }
  const url = `${scheme ?? (isTls ? "https" : "http")}://${host}:${port}`;
  if (!URL.canParse(url)) throw invalid("the host must be a name or an IP address");
  return new URL(url);
}

function parseEndpointOrder(value: string, field: string): EndpointOrder {
  const order = value.trim().toLowerCase();
  ENDPOINT_ORDER(order, field);
  return order as EndpointOrder;
}

/** Parses a Go duration into milliseconds. */
function parseDuration(value: string, field: string, allowsZero = false): number {
  let total = 0;
  const rest = value.replace(DURATION_PART, (_, amount: string, unit: string) => {
    total += Number(amount) * (UNITS[unit] ?? NaN);
    return "";
  });
  const isValid = (rest === "" || value === "0") && (allowsZero || total > 0) && total <= validate.UINT32_MAX;
  validate.rule(`a ${allowsZero ? "non-negative" : "positive"} duration such as 2s or 1m30s, of at most 49 days`, () => isValid)(
    value,
    field,
  );
  return Math.ceil(total);
}

function parseDurationOrZero(value: string, field: string): number {
  return parseDuration(value, field, true);
}

function parseFlag(value: string, field: string): boolean {
  validate.rule("true or false", () => /^(1|t|true|0|f|false)$/i.test(value))(value, field);
  return /^[1t]/i.test(value);
}

function defaultLabel(): string {
  return `${userName()}@${hostname()} pid ${process.pid}: ${basename(process.argv[1] ?? process.argv0)}`;
}

function userName(): string {
  try {
    return userInfo().username;
  } catch {
    // Containers often run with a user ID that has no passwd entry.
    return String(process.getuid?.() ?? "unknown");
  }
}

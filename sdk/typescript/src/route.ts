// The endpoints, and the connections to them. A client uses one route at a time, and each hedge and shortcut has its own.

import { readFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import type { LookupFunction, Socket } from "node:net";
import { createSecureContext, type ConnectionOptions, type SecureContext } from "node:tls";
import { urlToHttpOptions } from "node:url";

import { Addresses, newPreference } from "./addresses.js";
import { sleep } from "./async.js";
import { Invalid, messageOf } from "./errors.js";
import { Exchange, type Lane, type Request } from "./exchange.js";
import type { Settings, TlsSettings } from "./settings.js";
import { show } from "./validate.js";

/** Maximum number of concurrent short calls, and of idle connections to a member. */
export const POOL_SIZE = 16;
/** A larger body waits for `100 Continue`: a refusal during the upload can reset the connection before it is read. */
const LARGE_BODY = 1 << 20;
/** A client returns to its preferred endpoint after one to three times this long without a failover. */
const FAILBACK_DELAY = 15_000;

export interface Endpoint {
  readonly url: URL;
  /** Converted once, because `http.request` would convert a URL on every call. */
  readonly target: http.RequestOptions;
  readonly addresses: Addresses;
  /** The address that the next route tries first. */
  start?: string | undefined;
  /** Description of the latest failure, until a call succeeds. */
  lastFailure?: string | undefined;
}

export class Route {
  /** Aborts when the client fails over from the route, which ends the streams and long polls there. */
  readonly left = new AbortController();
  /** Also aborts at a failback, which moves only the session's stream. Other streams stay, so that their views remain current. */
  readonly retired = new AbortController();
  /** When Baton last responded here, on the clock of `now`. */
  heard = -Infinity;
  readonly #agents = new Map<Lane, http.Agent>();

  /** A new connection tries `address` first, and then sets it. `prepareDial` returns the connection's TLS options. */
  constructor(
    readonly endpoint: Endpoint,
    public address: string | undefined,
    private readonly prepareDial: (endpoint: Endpoint) => ConnectionOptions,
    readonly isShortcut = false,
  ) {}

  send(request: Request): Exchange {
    const { protocol, hostname, port } = this.endpoint.target;
    const size = Buffer.byteLength(request.body);
    const expectation = size > LARGE_BODY ? { "Content-Length": size, Expect: "100-continue" } : {};
    const client = protocol === "https:" ? https : http;
    const outgoing = client.request({
      hostname,
      port,
      method: "POST",
      path: request.path.startsWith("/v1/") ? `${request.path}?fieldValidation=Strict` : request.path,
      agent: this.#agents.getOrInsertComputed(request.lane, () => this.#newAgent(client.Agent)),
      headers: { "Content-Type": "application/json", ...request.headers, ...expectation },
    });
    return new Exchange(outgoing, request, client === https ? "secureConnect" : "connect");
  }

  /** Closes the idle connections, and the busy ones once their exchanges have ended. */
  retire(): void {
    for (const agent of this.#agents.values()) agent.maxFreeSockets = 0;
    const idle = [...this.#agents.values()].flatMap((agent) => Object.values(agent.freeSockets).flat());
    for (const socket of idle) socket?.destroy();
    this.retired.abort();
  }

  #newAgent(Agent: new (options: https.AgentOptions) => http.Agent): http.Agent {
    // A resumed TLS session has the client certificate of its first connection, even after that has been renewed and has expired.
    const agent = new Agent({ keepAlive: true, maxFreeSockets: POOL_SIZE, maxCachedSessions: 0 });
    const connect = agent.createConnection.bind(agent);
    agent.createConnection = (options, done) => {
      try {
        const dial = { ...options, ...this.prepareDial(this.endpoint), lookup: this.#lookup, noDelay: true };
        const socket = connect(dial, done) as Socket;
        return socket.once("connect", () => (this.address = socket.remoteAddress));
      } catch (error) {
        done?.(error as Error, undefined as never);
        return undefined;
      }
    };
    return agent;
  }

  readonly #lookup: LookupFunction = (_, { all }, done) => {
    this.endpoint.addresses.resolve(this.address).then(
      (found) => (all || !found[0] ? done(null, found) : done(null, found[0].address, found[0].family)),
      (error: unknown) => done(error as Error, []),
    );
  };
}

export class Routes {
  /** In order of preference. */
  readonly endpoints: Endpoint[];
  current: Route;
  #hasDialed = false;
  #hasLoadedTls = false;

  /** `probe` returns whether a route serves calls, and never rejects. */
  constructor(
    private readonly settings: Settings,
    private readonly probe: (route: Route) => Promise<boolean>,
  ) {
    const compare = newPreference(settings.endpointOrder);
    const urls = settings.endpoints.toSorted((a, b) => compare(a.href, b.href));
    this.endpoints = urls.map((url) => {
      const target = urlToHttpOptions(url);
      return { url, target, addresses: new Addresses(target.hostname ?? "", compare) };
    });
    this.current = new Route(this.#endpointAt(0), undefined, this.#prepareDial);
  }

  /** Returns a new route. Each step leads to the next endpoint, and each round also to the endpoints' next addresses. */
  after(from: Route, steps: number): Route {
    const to = this.#endpointAt(this.endpoints.indexOf(from.endpoint) + steps);
    const rounds = Math.floor(steps / this.endpoints.length);
    return new Route(to, to.addresses.from(to === from.endpoint ? from.address : to.start, rounds)[0]?.address, this.#prepareDial);
  }

  /** Returns a new route, which never becomes the current one. */
  shortcutTo(leader: Endpoint): Route {
    return new Route(leader, undefined, this.#prepareDial, true);
  }

  /** Moves the client to the route of a hedge, or else to the next endpoint, unless a concurrent call has already left `from`. */
  failOver(from: Route, hedge?: Route): void {
    if (!this.#move(from, hedge ?? this.after(from, 1))) return;
    from.endpoint.start = from.endpoint.addresses.from(from.address, 1)[0]?.address;
    from.left.abort();
    void this.#failBack(this.current);
  }

  /** Names each endpoint with its latest failure. */
  describeFailures(): string {
    return this.endpoints.map(({ url, lastFailure }) => `${url.origin}: ${lastFailure ?? "no response yet"}`).join("; ");
  }

  #move(from: Route, to: Route): boolean {
    if (from !== this.current || from.retired.signal.aborted) return false;
    this.current = to;
    from.retire();
    return true;
  }

  /** Reconnects to the preferred endpoint once it serves again. Otherwise a rolling restart would leave its last member idle. */
  async #failBack(from: Route): Promise<void> {
    await sleep(FAILBACK_DELAY * (1 + 2 * Math.random()), [from.retired.signal]);
    if (from.retired.signal.aborted) return;
    const to = new Route(this.#endpointAt(0), undefined, this.#prepareDial);
    const isServing = await this.probe(to);
    // The probe of a name falls back to its other addresses, which may include the current one.
    const isPreferred = to.address === (to.endpoint.addresses.from(undefined)[0]?.address ?? to.address);
    const hasMoved = isServing && (isPreferred || to.address !== from.address) && this.#move(from, to);
    if (!hasMoved) to.retire();
    if (!hasMoved || !isPreferred) void this.#failBack(hasMoved ? to : from);
  }

  #endpointAt(index: number): Endpoint {
    const endpoint = this.endpoints[index % this.endpoints.length];
    if (!endpoint) throw new RangeError("a client has at least one endpoint");
    return endpoint;
  }

  /** Looks up all names at the first dial, so that no failover waits for DNS. Reads the TLS files, which may have been rotated. */
  readonly #prepareDial = ({ url }: Endpoint): ConnectionOptions => {
    if (!this.#hasDialed) for (const { addresses } of this.endpoints) void addresses.refresh();
    this.#hasDialed = true;
    if (url.protocol !== "https:") return {};
    try {
      const secureContext = loadContext(this.settings.tls);
      this.#hasLoadedTls = true;
      return { secureContext, rejectUnauthorized: !this.settings.tls.skipVerify };
    } catch (cause) {
      // Files that have worked before may be half-written, which fails only the attempt. `Invalid` ends the call.
      throw this.#hasLoadedTls ? new Error(messageOf(cause), { cause }) : cause;
    }
  };
}

function loadContext(tls: TlsSettings): SecureContext {
  const read = (field: "cacert" | "cert" | "key"): Buffer | undefined => {
    const path = tls[field];
    if (path === undefined) return undefined;
    try {
      const pem = readFileSync(path);
      if (!pem.includes("-----BEGIN")) throw new Error("must be a PEM file");
      return pem;
    } catch (cause) {
      throw new Invalid(`invalid ${field} ${show(path)}: ${messageOf(cause)}`, { cause });
    }
  };
  const files = { ca: read("cacert"), cert: read("cert"), key: read("key") };
  try {
    // The CA file may hold an intermediate CA, or a member's own certificate.
    return createSecureContext({ ...files, allowPartialTrustChain: true });
  } catch (cause) {
    throw new Invalid(`invalid cert ${show(tls.cert)} or key ${show(tls.key)}: ${messageOf(cause)}`, { cause });
  }
}

// The connections to one member, and single HTTP exchanges. Retries and failover are in transport.ts.

import { readFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { isIP, type Socket } from "node:net";
import { createSecureContext, type SecureContext } from "node:tls";
import { urlToHttpOptions } from "node:url";

import { Addresses, lookupOf } from "./addresses.js";
import { after, onAbort, type Cleanup, type Signals } from "./async.js";
import { now } from "./clock.js";
import { Invalid, messageOf } from "./errors.js";
import type { EndpointOrder, TlsSettings } from "./settings.js";
import { isObject, show } from "./validate.js";

/** Maximum number of concurrent short calls, and of idle connections to a member. */
export const POOL_SIZE = 16;

/** A larger body waits for `100 Continue`: a refusal during the upload can reset the connection before it is read. */
const LARGE_BODY = 1 << 20;
/** Some proxies never send `100 Continue`. */
const CONTINUE_TIMEOUT = 500;

/** An error that a member sent. */
export class Refusal extends Error {
  constructor(
    readonly reason: string,
    message: string,
  ) {
    super(message);
  }
}

/** An exchange that ended without a response from a member. */
export class Failure extends Error {
  constructor(
    /** `stale` means that the peer had closed the idle connection. */
    readonly kind: "broken" | "timeout" | "stale",
    readonly mayBeSent: boolean,
    message: string,
  ) {
    super(message);
  }
}

/**
 * Selects a connection pool. In the shared one, the session's stream would take the connection that
 * the first acquisition needs next.
 */
export type Lane = "shared" | "renewal" | "sessionStream";

export interface Request {
  path: string;
  body: string;
  headers: Record<string, string>;
  lane: Lane;
  /** Sends the request on a new connection, which is not reused. */
  isProbe?: boolean;
  /** The address for a probe. Default: the endpoint's preferred one. */
  address?: string | undefined;
  /** Whether the cluster has served this client a call under `/v1/`. After that, a bare 404 comes from a proxy. */
  wasServed: boolean;
  dialTimeout: number;
  responseTimeout: number;
  /** Limits both timeouts, on the clock of `now`. */
  deadline: number;
  /** Break the exchange off. */
  signals: Signals;
}

export class Endpoint {
  /** Description of the latest failure, until a call succeeds. */
  lastFailure: string | undefined;
  readonly #tls: TlsSettings | undefined;
  /** Converted once, because `http.request` would convert a URL on every call. */
  readonly #target: http.RequestOptions;
  readonly #agents: Record<Lane, http.Agent>;
  readonly #addresses: Addresses;
  /** Connections that were busy during a failover. Reusing one could lead back to the failed address. */
  readonly #retired = new WeakSet<Socket>();
  #context: SecureContext | undefined;

  constructor(
    readonly url: URL,
    tls: TlsSettings,
    order: EndpointOrder,
  ) {
    this.#target = urlToHttpOptions(url);
    this.#addresses = new Addresses(order);
    this.#tls = url.protocol === "https:" ? tls : undefined;
    const Agent = this.#tls ? https.Agent : http.Agent;
    // A resumed TLS session has the client certificate of its first connection, even after that has been renewed and has expired.
    const options = { keepAlive: true, noDelay: true, maxCachedSessions: 0 };
    const shared = new Agent({ ...options, maxFreeSockets: POOL_SIZE });
    this.#agents = { shared, renewal: new Agent(options), sessionStream: new Agent(options) };
    for (const agent of Object.values(this.#agents)) {
      agent.on("free", (socket: Socket) => this.#retired.has(socket) && socket.destroy());
    }
  }

  send(request: Request): Exchange {
    const { hostname, port } = this.#target;
    const size = Buffer.byteLength(request.body);
    const expectation = size > LARGE_BODY ? { "Content-Length": size, Expect: "100-continue" } : {};
    const options = {
      hostname,
      port,
      lookup: request.address === undefined ? this.#addresses.lookup : lookupOf(request.address),
      method: "POST",
      path: request.path.startsWith("/v1/") ? `${request.path}?fieldValidation=Strict` : request.path,
      agent: !request.isProbe && this.#agents[request.lane],
      headers: { "Content-Type": "application/json", ...request.headers, ...expectation },
    };
    if (!this.#tls) return new Exchange(http.request(options), request, "connect");
    this.#context ??= loadContext(this.#tls);
    const secure = { secureContext: this.#context, rejectUnauthorized: !this.#tls.skipVerify, ...options };
    return new Exchange(https.request(secure), request, "secureConnect");
  }

  /** Makes later calls prefer other addresses than those of a failed exchange. */
  avoid({ addresses }: Exchange): void {
    if (!this.#addresses.hasAlternatives) return;
    this.#addresses.markFailed(addresses);
    this.retire();
  }

  /** Makes new connections try the addresses in their original order again. */
  forgetFailures(): void {
    this.#addresses.forgetFailures();
  }

  /** Closes the busy connections once their exchanges have ended. */
  retire(): void {
    const busy = Object.values(this.#agents).flatMap((agent) => Object.values(agent.sockets).flat());
    for (const socket of busy) if (socket) this.#retired.add(socket);
  }

  /** Drops the idle connections after a failure, and rereads the TLS files in case they were rotated. */
  reset(): void {
    this.#context = undefined;
    const idle = Object.values(this.#agents).flatMap((agent) => Object.values(agent.freeSockets).flat());
    for (const socket of idle) socket?.destroy();
  }

  close(): void {
    for (const agent of Object.values(this.#agents)) agent.destroy();
  }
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
    return createSecureContext(files);
  } catch (cause) {
    throw new Invalid(`invalid cert ${show(tls.cert)} or key ${show(tls.key)}: ${messageOf(cause)}`, { cause });
  }
}

/** One request and its response. The methods throw only `Refusal` and `Failure`. Call `close` when done. */
export class Exchange {
  /** The address that the connection tried first, and the one that it reached. */
  readonly addresses = new Set<string>();
  /** How long the exchange waited for its connection. */
  connecting = 0;
  readonly #outgoing: http.ClientRequest;
  readonly #path: string;
  readonly #wasServed: boolean;
  readonly #response: Promise<http.IncomingMessage>;
  readonly #unsubscribe: Cleanup;
  #cancelTimer: Cleanup | undefined;
  #cancelUpload: Cleanup | undefined;
  #failure: Failure | undefined;
  #isConnected = false;
  #incoming: http.IncomingMessage | undefined;

  constructor(outgoing: http.ClientRequest, request: Request, connectEvent: string) {
    this.#outgoing = outgoing;
    this.#path = request.path;
    this.#wasServed = request.wasServed;
    this.#response = new Promise((resolve, reject) => {
      outgoing.on("response", (incoming) => resolve((this.#incoming = incoming.setEncoding("utf8"))));
      outgoing.on("error", reject).on("close", () => {
        if (!this.#incoming) reject(new Error("the connection was closed"));
      });
    });
    const limit = (ms: number): number => Math.min(ms, request.deadline - now());
    const upload = (): void => {
      if (!outgoing.writableEnded && !this.#incoming) outgoing.end(request.body);
    };
    const began = now();
    const onConnected = (): void => {
      this.#isConnected = true;
      this.connecting = now() - began;
      if (!outgoing.writableEnded) this.#cancelUpload = after(CONTINUE_TIMEOUT, upload);
      this.#expect("response", limit(request.responseTimeout));
    };
    // An idle connection is assigned in the next tick, before any timer could fire.
    if (!outgoing.reusedSocket) this.#expect("connection", limit(request.dialTimeout));
    outgoing.on("socket", (socket) => {
      socket.unref();
      const note = (address: string | undefined): void => {
        if (address) this.addresses.add(address);
      };
      if (outgoing.reusedSocket) {
        note(socket.remoteAddress);
        onConnected();
      } else {
        socket.once("lookup", (_, address) => note(address));
        socket.once("connect", () => note(socket.remoteAddress));
        socket.once(connectEvent, onConnected);
      }
    });
    if (outgoing.hasHeader("Expect")) outgoing.on("continue", upload);
    else upload();
    this.#unsubscribe = onAbort(request.signals, () => this.cancel());
  }

  /** Whether the connection reached another member than it tried first. An address of the other family may be the same member. */
  get hasFallenBack(): boolean {
    const [tried = "", reached] = this.addresses;
    return reached !== undefined && isIP(tried) === isIP(reached);
  }

  /** The HTTP status, or 0 without a response. */
  get status(): number {
    return this.#incoming?.statusCode ?? 0;
  }

  /** Breaks the exchange off. */
  cancel(): void {
    this.#fail("broken", "the call was cancelled");
  }

  /** Returns the response of a unary call. */
  async message(): Promise<object> {
    try {
      return await this.#whole(await this.#response);
    } catch (error) {
      throw this.#classify(error);
    }
  }

  /** Yields the responses of a stream, and throws at its end. Time that the consumer takes does not count as silence. */
  async *messages(silenceTimeout: number): AsyncGenerator<object, never> {
    try {
      const incoming = await this.#response;
      if (incoming.statusCode !== 200) await this.#whole(incoming);
      let partial = "";
      for await (const chunk of incoming as AsyncIterable<string>) {
        const lines = chunk.split("\n");
        lines[0] = partial + (lines[0] ?? "");
        partial = lines.pop() ?? "";
        for (const line of lines.filter((line) => line.trim() !== "")) {
          const message = parse(line);
          if (!isObject(message?.result)) throw refusalIn(message) ?? new Error("the stream is not Baton's JSON");
          this.#cancelTimer?.();
          yield message.result;
          this.#expect("keepalive", silenceTimeout);
        }
      }
      throw refusalIn(parse(partial)) ?? new Error("the stream ended");
    } catch (error) {
      throw this.#classify(error);
    }
  }

  close(): void {
    this.#unsubscribe();
    this.#cancelTimer?.();
    this.#cancelUpload?.();
    if (!this.#incoming?.readableEnded || !this.#outgoing.writableEnded) this.#outgoing.destroy();
  }

  async #whole(incoming: http.IncomingMessage): Promise<object> {
    const message = parse(await readBody(incoming));
    if (incoming.statusCode === 200 && message) return message;
    const refusal = refusalIn(message);
    if (refusal) throw refusal;
    if (incoming.statusCode === 404 && this.#path.startsWith("/v1/") && !this.#wasServed) {
      throw new Refusal("UNSUPPORTED", `the server does not serve ${this.#path}; check that it is a Baton member`);
    }
    if (incoming.statusCode === 413) {
      // A retry would fail too, and an acknowledgement would be retried for as long as the session lives.
      const advice = "send less data, or raise the proxy's limit, such as nginx's client_max_body_size";
      throw new Refusal(
        "INVALID_ARGUMENT",
        `a proxy refused the request to ${this.#path} as too large (HTTP status 413); ${advice}`,
      );
    }
    throw new Error(`HTTP status ${incoming.statusCode ?? 0} without a Baton response`);
  }

  #expect(what: string, ms: number): void {
    this.#cancelTimer?.();
    this.#cancelTimer = after(ms, () => {
      // After the event loop was blocked, timers fire before it reads what has arrived meanwhile.
      const immediate = setImmediate(() => this.#fail("timeout", `no ${what} within ${Math.max(Math.round(ms), 0)} ms`));
      this.#cancelTimer = () => clearImmediate(immediate);
    });
  }

  #fail(kind: Failure["kind"], message: string): void {
    this.#failure ??= new Failure(kind, this.#isConnected, message);
    if (!this.#incoming?.readableEnded) this.#outgoing.destroy();
  }

  #classify(error: unknown): Refusal | Failure {
    if (error instanceof Refusal) return error;
    const isStale = this.#outgoing.reusedSocket && !this.#incoming;
    return this.#failure ?? new Failure(isStale ? "stale" : "broken", this.#isConnected, messageOf(error).trim());
  }
}

/** Uses events, which cost much less than an async iterator. */
function readBody(incoming: http.IncomingMessage): Promise<string> {
  return new Promise((resolve, reject) => {
    let body = "";
    const onClose = (): void => {
      if (!incoming.readableEnded) reject(new Error("the response was cut off"));
    };
    if (incoming.destroyed) onClose();
    incoming.on("data", (chunk: string) => (body += chunk)).on("end", () => resolve(body));
    incoming.on("error", reject).on("close", onClose);
  });
}

function parse(text: string): Record<string, unknown> | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return isObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

export function refusalIn(body: Record<string, unknown> | undefined): Refusal | undefined {
  const { code, message, reason } = (isObject(body?.error) ? body.error : body) ?? {};
  // A proxy's JSON error may have a `reason`, or a gRPC code or an HTTP status in `code`.
  if (typeof code !== "number" || code < 1 || code > 16) return undefined;
  return typeof reason === "string" && typeof message === "string" ? new Refusal(reason, message) : undefined;
}

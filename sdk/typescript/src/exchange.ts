// One HTTP request and its response. Retries and failover are in transport.ts.

import type * as http from "node:http";

import { after, onAbort, type Cleanup, type Signals } from "./async.js";
import { Invalid, messageOf } from "./errors.js";
import { isObject } from "./validate.js";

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
    /** `stale` means that the peer had closed the idle connection, and `cancelled` that the client has ended the exchange. */
    readonly kind: "broken" | "cancelled" | "stale",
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
  /** Whether the cluster has passed the floor check. After that, a bare 404 comes from a proxy. */
  wasServed: boolean;
  dialTimeout: number;
  /** Makes the response a stream, which is broken after this long without a further message. */
  silenceTimeout?: number | undefined;
  /** Break the exchange off. */
  signals: Signals;
}

/** One request and its response. Throws only `Refusal`, `Failure`, and `Invalid` for a TLS file. Call `close` when done. */
export class Exchange {
  readonly #outgoing: http.ClientRequest;
  readonly #request: Request;
  readonly #response: Promise<http.IncomingMessage>;
  readonly #stream: AsyncGenerator<object, never> | undefined;
  readonly #unsubscribe: Cleanup | undefined;
  #cancelTimer: Cleanup | undefined;
  #cancelUpload: Cleanup | undefined;
  #failure: Failure | undefined;
  #isConnected = false;
  #incoming: http.IncomingMessage | undefined;

  constructor(outgoing: http.ClientRequest, request: Request, connectEvent: string) {
    this.#outgoing = outgoing;
    this.#request = request;
    this.#response = new Promise((resolve, reject) => {
      outgoing.on("response", (incoming) => resolve((this.#incoming = incoming.setEncoding("utf8"))));
      outgoing.on("error", reject).on("close", () => {
        if (!this.#incoming) reject(new Error("the connection was closed"));
      });
    });
    if (request.silenceTimeout !== undefined) this.#stream = this.#messages(request.silenceTimeout);
    const upload = (): void => {
      if (!outgoing.writableEnded && !this.#incoming) outgoing.end(request.body);
    };
    const onConnected = (): void => {
      this.#isConnected = true;
      this.#cancelTimer?.();
      if (!outgoing.writableEnded) this.#cancelUpload = after(CONTINUE_TIMEOUT, upload);
    };
    // An idle connection is assigned in the next tick, before any timer could fire.
    if (!outgoing.reusedSocket) this.#expect("connection", request.dialTimeout);
    outgoing.on("socket", (socket) => {
      socket.unref();
      if (outgoing.reusedSocket) onConnected();
      else socket.once(connectEvent, onConnected);
    });
    if (outgoing.hasHeader("Expect")) outgoing.on("continue", upload);
    else upload();
    this.#unsubscribe = onAbort(request.signals, () => this.cancel());
  }

  /** The HTTP status, or 0 without a response. */
  get status(): number {
    return this.#incoming?.statusCode ?? 0;
  }

  /** The response's leader hint: URLs that are separated by commas. */
  get leaderUrls(): string | undefined {
    return this.#incoming?.headers["baton-leader"]?.toString();
  }

  /** Breaks the exchange off. */
  cancel(kind: Failure["kind"] = "cancelled", message = "the call was cancelled"): void {
    this.#failure ??= new Failure(kind, this.#isConnected, message);
    this.close();
  }

  /** Returns the response, or the next message of a stream. Throws at the end of a stream. */
  async message(): Promise<object> {
    try {
      return this.#stream ? (await this.#stream.next()).value : await this.#whole(await this.#response);
    } catch (error) {
      throw this.#classify(error);
    }
  }

  close(): void {
    this.#unsubscribe?.();
    this.#cancelTimer?.();
    this.#cancelUpload?.();
    if (!this.#incoming?.readableEnded || !this.#outgoing.writableEnded) this.#outgoing.destroy();
  }

  /** Time that the consumer takes does not count as silence. */
  async *#messages(silenceTimeout: number): AsyncGenerator<object, never> {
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
  }

  async #whole(incoming: http.IncomingMessage): Promise<object> {
    const { path, wasServed } = this.#request;
    const message = parse(await readBody(incoming));
    if (incoming.statusCode === 200 && message) return message;
    const refusal = refusalIn(message);
    if (refusal) throw refusal;
    if (incoming.statusCode === 404 && path.startsWith("/v1/") && !wasServed) {
      throw new Refusal("UNSUPPORTED", `the server does not serve ${path}; check that it is a Baton member`);
    }
    if (incoming.statusCode === 413) {
      // A retry would fail too, and an acknowledgement would be retried for as long as the session lives.
      const advice = "send less data, or raise the proxy's limit, such as nginx's client_max_body_size";
      throw new Refusal("INVALID_ARGUMENT", `a proxy refused the request to ${path} as too large (HTTP status 413); ${advice}`);
    }
    throw new Error(`HTTP status ${incoming.statusCode ?? 0} without a Baton response`);
  }

  #expect(what: string, ms: number): void {
    this.#cancelTimer?.();
    this.#cancelTimer = after(ms, () => {
      // After the event loop was blocked, timers fire before it reads what has arrived meanwhile.
      const immediate = setImmediate(() => this.cancel("broken", `no ${what} within ${Math.round(ms)} ms`));
      this.#cancelTimer = () => clearImmediate(immediate);
    });
  }

  #classify(error: unknown): Error {
    if (error instanceof Refusal || error instanceof Invalid) return error;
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

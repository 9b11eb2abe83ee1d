// Views: local copies of cluster state that follow a stream.
//
// Every stream starts with a linearizable snapshot, so a view accepts each response and never compares revisions. A reconnect
// cannot return a lagging member's state, and it reloads the view after a reset or restore.

import { isAborted, type Signals } from "./async.js";
import { now } from "./clock.js";
import type { Core, SignalOptions } from "./core.js";
import { messageOf } from "./errors.js";
import { silenceLimit, type StreamOptions } from "./transport.js";
import * as validate from "./validate.js";

/** Yields a state at once and after changes. Reads its stream only while the caller waits for the next state. */
export interface View<T> extends AsyncGenerator<T, void> {
  /** Whether the last state is current. False before the first state, while the stream is down, and after the view has ended. */
  readonly isCurrent: boolean;
}

/** @internal The stream of one view. Tracks whether the view is current, and logs outages. */
export class Feed {
  #signals: Signals = [];
  #currentUntil = -Infinity;
  #state: "new" | "up" | "down" = "new";

  constructor(
    readonly core: Core,
    readonly what: string,
    readonly path: string,
    readonly body: object,
  ) {}

  /** Reads the clock, because a stream that is not being read cannot report its failure. */
  get isCurrent(): boolean {
    return now() < this.#currentUntil && !isAborted(this.#signals);
  }

  /** Yields the responses until the client is closed. */
  async *responses<R extends object>(options: StreamOptions): AsyncGenerator<R, void> {
    const { transport, settings } = this.core;
    transport.closed.throwIfAborted();
    this.#signals = [...(options.signals ?? []), transport.closed];
    try {
      for await (const response of transport.stream<R>(this.path, this.body, { ...options, onBreak: (e) => this.#onBreak(e) })) {
        if (this.#state === "down") settings.warn(`${this.what} is current again`);
        this.markCurrent();
        yield response;
      }
    } catch (error) {
      this.#onBreak(error);
      if (error !== transport.closed.reason) throw error;
    } finally {
      this.#currentUntil = -Infinity;
    }
  }

  markCurrent(): void {
    this.#state = "up";
    this.#currentUntil = now() + silenceLimit();
  }

  /** Returns a view of the states that `decode` derives from the responses. */
  view<R extends object, T>(options: SignalOptions, decode: (responses: AsyncIterable<R>) => AsyncIterable<T>): View<T> {
    const states = async function* (this: Feed): AsyncGenerator<T, void> {
      validate.options(options, { signal: validate.signal });
      yield* decode(this.responses<R>({ signals: [options.signal] }));
    };
    return Object.defineProperty(states.call(this), "isCurrent", { get: () => this.isCurrent }) as View<T>;
  }

  #onBreak(error: unknown): void {
    this.#currentUntil = -Infinity;
    if (this.#state !== "up" || isAborted(this.#signals)) return;
    this.#state = "down";
    this.core.settings.warn(`${this.what} is not current: ${messageOf(error)}`);
  }
}

// Configuration with hot reload.

import { isDeepStrictEqual } from "node:util";

import { isAborted, sleep } from "./async.js";
import type { Core, SignalOptions } from "./core.js";
import { messageOf } from "./errors.js";
import { detached } from "./tenure.js";
import * as validate from "./validate.js";
import { Feed, type View } from "./view.js";
import { int64 } from "./wire.js";

const FOLLOW_PATH = "/v1/follow";
/** Pause after an error that only an operator can fix, such as a prefix with too many keys. */
const RELOAD_PAUSE = 5000;

/** All values under a prefix at one revision. */
export interface ConfigSnapshot {
  /** By key, with the prefix removed. */
  readonly values: Readonly<Record<string, string>>;
  readonly revision: bigint;
}

export interface LoadOptions {
  /** Called after each change. An error that it throws is logged. */
  onChange?: ((snapshot: ConfigSnapshot) => unknown) | undefined;
}

interface FollowResponse {
  values?: Record<string, string>;
  revision?: string;
}

function toSnapshot(response: FollowResponse): ConfigSnapshot {
  // Without a prototype, a key such as "constructor" is absent unless it is set.
  const values = Object.assign(Object.create(null) as Record<string, string>, response.values);
  return { values: Object.freeze(values), revision: int64(response.revision) };
}

/** Yields the snapshots that differ from the last one, dropping keepalives. */
async function* changes(responses: AsyncIterable<FollowResponse>, last?: ConfigSnapshot): AsyncGenerator<ConfigSnapshot, void> {
  for await (const response of responses) {
    const snapshot = toSnapshot(response);
    if (!isDeepStrictEqual(snapshot.values, last?.values)) yield snapshot;
    last = snapshot;
  }
}

/** The values under a prefix, kept up to date in the background. Keeps the last values during an outage. */
export class LiveConfig implements ConfigSnapshot, AsyncDisposable {
  readonly #closed = new AbortController();
  readonly #feed: Feed;
  #snapshot: ConfigSnapshot;

  /** @internal */
  constructor(feed: Feed, first: ConfigSnapshot, options: LoadOptions) {
    this.#snapshot = first;
    this.#feed = feed;
    feed.markCurrent();
    void this.#reload(options);
  }

  get values(): ConfigSnapshot["values"] {
    return this.#snapshot.values;
  }

  get revision(): bigint {
    return this.#snapshot.revision;
  }

  /** Whether the values are current. False while the stream is down, and after `close`. */
  get isCurrent(): boolean {
    return this.#feed.isCurrent;
  }

  /** Stops the updates. */
  close(): void {
    this.#closed.abort();
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.close();
    return Promise.resolve();
  }

  async #reload({ onChange }: LoadOptions): Promise<void> {
    const { core, what } = this.#feed;
    const signals = [this.#closed.signal, core.transport.closed];
    const warn = (problem: string) => (error: unknown) => core.settings.warn(`${what}: ${problem}: ${messageOf(error)}`);
    while (!isAborted(signals)) {
      try {
        const options = { signals, timeout: Infinity, isBackground: true };
        for await (const snapshot of changes(this.#feed.responses(options), this.#snapshot)) {
          this.#snapshot = snapshot;
          await Promise.resolve(snapshot).then(onChange).catch(warn("onChange failed"));
        }
      } catch (error) {
        if (!isAborted(signals)) warn("cannot reload, keeping the last values")(error);
        await sleep(RELOAD_PAUSE, signals);
      }
    }
  }
}

/** The values under a key prefix: at most 1,000 keys and 1 MiB. */
export class Config {
  readonly prefix: string;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, prefix: string) {
    validate.nonEmpty(prefix, "prefix");
    this.prefix = prefix;
    this.#core = core;
  }

  /** Reads the values, and keeps them up to date. The updates do not keep the process alive. */
  async load(options: LoadOptions = {}): Promise<LiveConfig> {
    validate.options(options, { onChange: validate.callable });
    const stream = this.#core.transport.stream<FollowResponse>(FOLLOW_PATH, { prefix: this.prefix });
    const first = (await stream.next()).value;
    await stream.return(undefined as never);
    return detached(() => new LiveConfig(this.#feed(), toSnapshot(first), options));
  }

  /** Yields the values at once and after changes. May skip states. Goes back only after a cluster reset or restore. */
  watch(options: SignalOptions = {}): View<ConfigSnapshot> {
    return this.#feed().view(options, changes);
  }

  #feed(): Feed {
    return new Feed(this.#core, `configuration ${validate.show(this.prefix)}`, FOLLOW_PATH, { prefix: this.prefix });
  }
}

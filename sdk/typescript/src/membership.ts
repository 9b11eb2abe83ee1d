// A registration that renews itself after a session loss. Services and groups share it.

import { acquire } from "./acquire.js";
import { isAborted, keepAlive, onAbort, sleep, type Cleanup } from "./async.js";
import type { Core } from "./core.js";
import { ALLOWANCE } from "./deadline.js";
import { Closed, isTransient, Lost, messageOf } from "./errors.js";
import { describe, type Grant } from "./grant.js";
import { Retries } from "./retries.js";
import { RETRY_PAUSE } from "./session.js";

/** A registration with a service or a group. It registers again after a session loss, and keeps the process alive. */
export class Membership implements AsyncDisposable {
  readonly #core: Core;
  readonly #ended = new AbortController();
  readonly #released = new AbortController();
  readonly #drainRequested = new AbortController();
  readonly #letExit: Cleanup = keepAlive();
  readonly #unsubscribe: Cleanup;
  readonly #retries: Retries;
  #grant: Grant;
  /** Whether a failed update may have replaced `#grant`. */
  #mayBeReplacedBySelf = false;
  /** Changes run one at a time. */
  #lastChange: Promise<unknown> = Promise.resolve();

  /** @internal */
  constructor(core: Core, grant: Grant) {
    this.#core = core;
    this.#grant = grant;
    this.#retries = new Retries(core, `the registration with ${grant.description}`);
    this.#unsubscribe = onAbort([core.transport.closed], (reason) => this.#end(reason));
    this.#adopt(grant);
  }

  /** Fencing token of the current registration. It changes with each update and each new session. */
  get token(): bigint {
    return this.#grant.token;
  }

  /**
   * Aborts when the registration ends for good: another one has replaced it, or the client was
   * closed.
   */
  get signal(): AbortSignal {
    return this.#ended.signal;
  }

  /** Throws `Lost` unless the registration is currently in place. */
  check(): void {
    this.#grant.check();
  }

  /** Removes the registration. Further calls do nothing. */
  async release(): Promise<void> {
    this.#released.abort(new Lost("RELEASED", `${describe(this.#grant.resource)} was released`));
    this.#unsubscribe();
    this.#letExit();
    await this.#change(() => this.#grant.release(this.#core.settings.commandTimeout));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  /** @internal */
  protected get isDraining(): boolean {
    return this.#grant.isDraining;
  }

  /** @internal */
  protected get drainSignal(): AbortSignal {
    return this.#drainRequested.signal;
  }

  /** @internal Replaces the registration without a gap, with these changes to the instance. */
  protected replace(changes: object): Promise<void> {
    return this.#change(async () => {
      try {
        await this.#register(changes, false);
      } catch (error) {
        this.#mayBeReplacedBySelf = true;
        throw error;
      }
    });
  }

  #change<T>(change: () => Promise<T>): Promise<T> {
    const result = this.#lastChange.then(change);
    this.#lastChange = result.catch(() => undefined);
    return result;
  }

  async #register(changes: object, outlastsOutage: boolean): Promise<void> {
    const old = this.#grant;
    // The server carries a drain over only from a registration that still exists.
    const drain = old.isDraining && old.loss() ? { status: "DRAINING" } : {};
    const { instance, ...others } = old.resource.fields;
    const resource = { ...old.resource, fields: { ...others, instance: instance && { ...instance, ...drain, ...changes } } };
    const signals = [this.#released.signal, this.signal];
    this.#adopt(await acquire(this.#core, resource, { timeout: Infinity, signals, outlastsOutage }));
    this.#mayBeReplacedBySelf = false;
    this.#retries.clear();
    await old.release(ALLOWANCE);
  }

  #adopt(grant: Grant): void {
    this.#grant = grant;
    grant.onDrain = () => this.#drainRequested.abort();
    if (grant.isDraining) grant.onDrain();
    onAbort([grant.lost.signal], (loss) => void this.#restore(grant, loss as Lost));
  }

  /**
   * Registers again after a loss. Each attempt is a change of its own, so that an update does not
   * wait out a refusal.
   */
  async #restore(lost: Grant, loss: Lost): Promise<void> {
    const signals = [this.#released.signal, this.signal];
    const attempt = async (): Promise<void> => {
      if (lost !== this.#grant) return;
      if (loss.code === "REPLACED" && !this.#mayBeReplacedBySelf) this.#end(loss);
      await lost.release(ALLOWANCE);
      if (!isAborted(signals)) await this.#register({}, true);
    };
    do {
      try {
        await this.#change(attempt);
      } catch (error) {
        if (error instanceof Closed) this.#end(error);
        if (isAborted(signals)) break;
        this.#core.settings.warn(`cannot register with ${describe(lost.resource)}: ${messageOf(error)}`);
        if (!isTransient(error)) this.#retries.fail(error);
        await sleep(isTransient(error) ? RETRY_PAUSE : this.#retries.delay, signals);
      }
    } while (lost === this.#grant && !isAborted(signals));
    if (isAborted(signals)) this.#retries.clear();
  }

  #end(reason: unknown): void {
    this.#letExit();
    this.#ended.abort(reason);
  }
}

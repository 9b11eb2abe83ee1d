// Run-once tasks.

import { types } from "node:util";

import type { CallOptions } from "./call.js";
import { WAIT_RULES, type Core, type WaitOptions } from "./core.js";
import { Deadline } from "./deadline.js";
import { Compacted, hasReason, Invalid, messageOf } from "./errors.js";
import type { Grant } from "./grant.js";
import { acquireHold, Hold, runUnder } from "./hold.js";
import { keyField, prefixRange } from "./kv.js";
import { toJson } from "./payload.js";
import * as validate from "./validate.js";
import type { KeyValue } from "./values.js";
import { KeyWatch } from "./watch.js";
import { base64, int64, toKeyValue, type Response } from "./wire.js";

/** The stored result of a task. */
export type OnceResult = Pick<KeyValue, "value" | "bytes">;

/** Performs a task, and returns the result to store: a string, a `Uint8Array`, or a value to encode as JSON. Default: an empty result. */
export type OnceTask = (hold: Hold) => unknown;

/** A task that completes once across all processes. */
export class Once {
  readonly name: string;
  readonly #core: Core;
  readonly #prefix: string;
  readonly #resultKey: string;

  /** @internal */
  constructor(core: Core, name: string) {
    validate.nonEmpty(name, "task name");
    if (name.includes("/")) throw new Invalid(`task name ${validate.show(name)} must not contain "/"`);
    this.name = name;
    this.#core = core;
    this.#prefix = `baton.recipes/once/${name}/`;
    this.#resultKey = `${this.#prefix}result`;
  }

  /**
   * Returns the task's result, and first runs `task` under the task's lock unless a result is stored. If `task` throws or loses its hold,
   * the next waiter starts over. `signal` and `timeout` apply only to the wait.
   */
  async run(task: OnceTask, options: WaitOptions = {}): Promise<OnceResult> {
    validate.callable(task, "task");
    validate.options(options, WAIT_RULES);
    const deadline = new Deadline(this.#core, options.timeout ?? Infinity);
    const { result, revision } = await this.#read({ ...deadline.limits(), signals: [options.signal] });
    if (result) return result;
    const lock = { kind: "lock", name: `${this.#prefix}line`, fields: {} } as const;
    const grant = await acquireHold(this.#core, lock, options, "nested", deadline.began);
    return runUnder(this.#core, grant, new Hold(this.#core, grant), async (hold) => {
      const stored = (await this.#read({ signals: [hold.signal] })).result ?? (await this.#replay(revision, grant, hold));
      hold.check();
      if (stored) return stored;
      const returned = (await task(hold)) ?? "";
      // Completing the task releases its lock.
      grant.run.end();
      const complete = (data: string) => grant.surrender(this.#core, "/v1/once/complete", { once: this.name, data });
      let data: string;
      try {
        data = encodeResult(returned);
      } catch (cause) {
        // The task has succeeded, so it must not run again.
        await complete("");
        throw new Invalid(`task ${validate.show(this.name)} has completed with an empty result: ${messageOf(cause)}`, { cause });
      }
      await complete(data);
      return toResult(toKeyValue({ value: data }));
    });
  }

  /** Returns the stored result, or null if the task has not completed. */
  async get(): Promise<OnceResult | null> {
    return (await this.#read()).result;
  }

  /** Deletes the result, so that the task can run again. Returns whether there was one. */
  async forget(): Promise<boolean> {
    return (await this.#core.transport.write<{ forgotten?: boolean }>("/v1/once/forget", { once: this.name })).forgotten ?? false;
  }

  /** Also returns the revision of the read, which `/v1/once/get` does not report. */
  async #read(options?: CallOptions): Promise<{ result: OnceResult | null; revision: bigint }> {
    const { transport } = this.#core;
    const { kvs, header } = await transport
      .call<Response>("/v3/kv/range", keyField(this.#resultKey), options)
      .catch(async (error: unknown) => {
        // Unlike etcd's API, this call names the task and the remedy.
        if (hasReason(error, "PERMISSION_DENIED")) await transport.call("/v1/once/get", { once: this.name }, options);
        throw error;
      });
    return { result: kvs?.[0] ? toResult(toKeyValue(kvs[0])) : null, revision: int64(header?.revision) };
  }

  /** Returns a result that was stored after revision `began`, and has been forgotten since. */
  async #replay(began: bigint, grant: Grant, hold: Hold): Promise<OnceResult | null> {
    // This write to the holder's key marks the end of the history to search.
    await hold.proclaim("running");
    try {
      for await (const event of await new KeyWatch(this.#core.transport, prefixRange(this.#prefix), hold.signal).start(
        began + 1n,
      )) {
        if (event.type === "PUT" && event.key === this.#resultKey) return toResult(event);
        if (base64(event.key) === grant.key && event.revision > hold.token) break;
      }
    } catch (error) {
      // Without the history, the current state decides.
      if (!(error instanceof Compacted)) throw error;
    }
    return null;
  }
}

function encodeResult(result: unknown): string {
  if (typeof result === "string") validate.text(result, "result");
  return base64(typeof result === "string" || types.isUint8Array(result) ? result : toJson(result, "result"));
}

function toResult({ value, bytes }: KeyValue): OnceResult {
  return { value, bytes };
}

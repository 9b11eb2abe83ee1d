// The acknowledgements that wait for a worker's next claim, so that one commit does both.

/** @internal */
export class Outbox<T> {
  #held: { item: T; isAcknowledged: PromiseWithResolvers<boolean> }[] = [];
  #bypasses = 0;

  get size(): number {
    return this.#held.length;
  }

  /** Resolves with true once a claim has acknowledged the job, and with false if the caller must acknowledge it separately. */
  hold(item: T): Promise<boolean> {
    const isAcknowledged = Promise.withResolvers<boolean>();
    if (this.#bypasses > 0) isAcknowledged.resolve(false);
    else this.#held.push({ item, isAcknowledged });
    return isAcknowledged.promise;
  }

  /** Removes all acknowledgements. The caller must resolve them. */
  take(): { item: T; isAcknowledged: PromiseWithResolvers<boolean> }[] {
    return this.#held.splice(0);
  }

  /** Has the waiting acknowledgements sent separately. */
  release(): void {
    for (const { isAcknowledged } of this.take()) isAcknowledged.resolve(false);
  }

  /** Holds nothing until `wait` has settled, because the next claim may be far off. */
  bypass<R>(wait: Promise<R>): Promise<R> {
    this.#bypasses++;
    this.release();
    return wait.finally(() => this.#bypasses--);
  }
}

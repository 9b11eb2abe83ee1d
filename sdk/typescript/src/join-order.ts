// Orders one client's requests for a lock. The calls of a batch run concurrently, but Web Locks
// grants conflicting requests in the order of the calls.

/** Promises that resolve once requests have joined the wait queue, or have failed. */
interface Joining {
  all: Promise<unknown>;
  /** The requests up to the latest exclusive one. */
  exclusive: Promise<unknown> | undefined;
}

/** @internal */
export class JoinOrder {
  readonly #resources = new Map<string, Joining>();

  /** Returns a promise for all requests that are joining a resource's wait queue, if any are. */
  pending(resource: string): Promise<unknown> | undefined {
    return this.#resources.get(resource)?.all;
  }

  /** Records a request, and returns a promise for the earlier ones that conflict with it. */
  add(resource: string, isExclusive: boolean, joined: Promise<void>): Promise<unknown> | undefined {
    const earlier = this.#resources.get(resource);
    const all = Promise.all([earlier?.all, joined]).then(() => {
      if (this.pending(resource) === all) this.#resources.delete(resource);
    });
    this.#resources.set(resource, { all, exclusive: isExclusive ? all : earlier?.exclusive });
    return isExclusive ? earlier?.all : earlier?.exclusive;
  }
}

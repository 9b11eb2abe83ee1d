// The server's warnings about holds.

const REMEMBERED_MAX = 256;

/** Logs each text once. */
export class Warnings {
  /** Oldest first. */
  readonly #recent: string[] = [];

  constructor(private readonly warn: (message: string) => void) {}

  log(subject: string, text: string): void {
    if (this.#recent.includes(text)) return;
    if (this.#recent.push(text) > REMEMBERED_MAX) this.#recent.shift();
    this.warn(`${subject}: ${text}`);
  }
}

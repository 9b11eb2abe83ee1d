// A test fixture that runs a real server.

import { spawn, type ChildProcess } from "node:child_process";
import { Socket } from "node:net";
import { createInterface } from "node:readline";

import { foreground, race, TIMED_OUT } from "./async.js";
import { Client } from "./client.js";
import { BatonError, messageOf } from "./errors.js";
import type { Hold } from "./hold.js";
import { resolveSettings, type ClientOptions } from "./settings.js";
import { Transport } from "./transport.js";
import * as validate from "./validate.js";

const START_TIMEOUT = 60_000;
/** Amount of the server's log that an error includes, in characters. */
const LOG_TAIL = 4000;

export interface ServerOptions {
  /** Path of `batond`. Default: `BATON_BATOND`, then `batond` on the `PATH`. */
  binary?: string | undefined;
  /** Additional flags for `batond`. */
  args?: readonly string[] | undefined;
}

/** A single-member cluster with temporary data on a free loopback port. It exits with this process at the latest. */
export class TestServer implements AsyncDisposable {
  /** The client URL, such as `http://127.0.0.1:40123`. */
  readonly endpoint: string;
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  readonly #clients: Client[] = [];

  private constructor(endpoint: string, child: ChildProcess, exited: Promise<unknown>) {
    this.endpoint = endpoint;
    this.#child = child;
    this.#exited = exited;
  }

  /** Starts `batond --dev`, and waits until it is ready. */
  static async start(options: ServerOptions = {}): Promise<TestServer> {
    validate.options(options, { binary: validate.nonEmpty, args: validate.listOf(validate.text) });
    const binary = options.binary ?? (process.env.BATON_BATOND || "batond");
    const child = spawn(binary, ["--dev", ...(options.args ?? [])], { stdio: ["ignore", "pipe", "pipe"] });
    let log = "";
    child.stderr.setEncoding("utf8").on("data", (chunk: string) => (log = (log + chunk).slice(-LOG_TAIL)));
    const exited = new Promise((resolve) => child.on("close", resolve));
    const ready = new Promise<string>((resolve, reject) => {
      createInterface(child.stdout).once("line", resolve);
      child.on("error", (cause) => {
        const remedy = "build it with `cargo build`, and set BATON_BATOND to its path or add it to PATH";
        reject(new BatonError(`cannot run ${validate.show(binary)}: ${messageOf(cause)}; ${remedy}`, { cause }));
      });
      void exited.then(() => reject(new BatonError(`${binary} --dev exited before it was ready:\n${log}`)));
    });
    const endpoint = await race(ready, [], START_TIMEOUT);
    if (endpoint === TIMED_OUT) {
      child.kill();
      throw new BatonError(`${binary} --dev was not ready within ${START_TIMEOUT} ms:\n${log}`);
    }
    child.unref();
    for (const pipe of [child.stdout, child.stderr]) if (pipe instanceof Socket) pipe.unref();
    return new TestServer(endpoint.trim(), child, exited);
  }

  /** Returns a new client, which `close` closes. Credentials in the environment are ignored. */
  client(options: ClientOptions = {}): Client {
    const client = new Client({ ...this.#options(), ...options });
    this.#clients.push(client);
    return client;
  }

  /** Takes a lock, a leadership or permits away from their holder, as an operator does. Returns false if the hold had already ended. */
  async revoke(hold: Pick<Hold, "name" | "token">): Promise<boolean> {
    const transport = new Transport(resolveSettings(this.#options()));
    try {
      // Locks and elections share their names, and the name of a semaphore has no slash.
      for (const kind of hold.name.includes("/") ? ["lock"] : ["lock", "semaphore"]) {
        const body = { [kind]: hold.name, fencing_token: hold.token };
        if ((await transport.write<{ released?: boolean }>("/v1/release", body)).released) return true;
      }
      return false;
    } finally {
      transport.close();
    }
  }

  /** Closes the clients, stops the server and removes its data. Idempotent. */
  async close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
    this.#child.kill();
    await foreground(this.#exited);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #options(): ClientOptions {
    return { endpoints: this.endpoint, user: "", authJwtToken: "" };
  }
}

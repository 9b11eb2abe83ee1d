// Test fixtures that run a real server or cluster.

import { spawn, type ChildProcess } from "node:child_process";
import { request, type IncomingMessage } from "node:http";
import { createRequire } from "node:module";
import { Socket } from "node:net";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";

import { foreground, race, TIMED_OUT } from "./async.js";
import { Client } from "./client.js";
import { BatonError, Invalid, messageOf } from "./errors.js";
import type { Hold } from "./hold.js";
import { resolveSettings, type ClientOptions } from "./settings.js";
import { Transport } from "./transport.js";
import * as validate from "./validate.js";

const START_TIMEOUT = 60_000;
/** The control API has shorter timeouts of its own, with better messages. */
const CONTROL_TIMEOUT = 300_000;
/** Amount of the server's log that an error includes, in characters. */
const LOG_TAIL = 4000;

export interface ServerOptions {
  /** Path of `batond`. Default: `BATON_BATOND`, then the platform package, then the `PATH`. */
  binary?: string | undefined;
  /** Additional flags for `batond`. */
  args?: readonly string[] | undefined;
}

export interface ClusterOptions extends ServerOptions {
  /** Number of members, from 1 to 7. Default: 3. */
  members?: number | undefined;
}

const SERVER_RULES = { binary: validate.nonEmpty, args: validate.listOf(validate.text) };

interface Launched {
  endpoint: string;
  /** URL of the control API, which only a cluster has. */
  control: string;
  child: ChildProcess;
  exited: Promise<unknown>;
}

function findServer(): string {
  if (process.env.BATON_BATOND) return process.env.BATON_BATOND;
  try {
    // The platform package is a dependency of the project under test, not of this package.
    const project = createRequire(`${process.cwd()}/`);
    return project.resolve(`batond-${process.platform}-${process.arch}/batond`);
  } catch {
    return "batond";
  }
}

/** Starts `batond --dev`, and waits until it has printed `lineCount` lines of URLs. */
async function launch(options: ServerOptions, lineCount: number): Promise<Launched> {
  const binary = options.binary ?? findServer();
  const child = spawn(binary, ["--dev", ...(options.args ?? [])], { stdio: ["ignore", "pipe", "pipe"] });
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (chunk: string) => (log = (log + chunk).slice(-LOG_TAIL)));
  const exited = new Promise((resolve) => child.on("close", resolve));
  const ready = new Promise<string[]>((resolve, reject) => {
    const lines: string[] = [];
    createInterface(child.stdout).on("line", (line) => {
      if (lines.push(line.trim()) === lineCount) resolve(lines);
    });
    child.on("error", (cause) => {
      const remedy =
        `run \`npm install --save-dev ./batond-linux-${process.arch}-*.tgz\` with that file of a release ` +
        "(see Baton's docs/install.md), put batond on the PATH, or set BATON_BATOND to its path";
      reject(new BatonError(`cannot run ${validate.show(binary)}: ${messageOf(cause)}; ${remedy}`, { cause }));
    });
    void exited.then(() => reject(new BatonError(`${binary} --dev exited before it was ready:\n${log}`)));
  });
  const urls = await race(ready, [], START_TIMEOUT);
  if (urls === TIMED_OUT) {
    child.kill();
    throw new BatonError(`${binary} --dev was not ready within ${START_TIMEOUT} ms:\n${log}`);
  }
  child.unref();
  for (const pipe of [child.stdout, child.stderr]) if (pipe instanceof Socket) pipe.unref();
  const [endpoint = "", control = ""] = urls;
  return { endpoint, control, child, exited };
}

/** A single-member cluster with temporary data on a free loopback port. It exits with this process at the latest. */
export class TestServer implements AsyncDisposable {
  /** The client URL, such as `http://127.0.0.1:40123`. A cluster's URLs are separated by commas, as in `BATON_ENDPOINTS`. */
  readonly endpoint: string;
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  readonly #clients: Client[] = [];

  protected constructor({ endpoint, child, exited }: Launched) {
    this.endpoint = endpoint;
    this.#child = child;
    this.#exited = exited;
  }

  /** Starts `batond --dev`, and waits until it is ready. */
  static async start(options: ServerOptions = {}): Promise<TestServer> {
    validate.options(options, SERVER_RULES);
    return new TestServer(await launch(options, 1));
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

  /**
   * Closes the clients without waiting for holds from `acquire`, stops the server and removes its
   * data. Idempotent.
   */
  async close(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.closeAfterTest()));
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

/**
 * A development cluster with fault injection. Each method resolves once it has taken effect.
 *
 * `members` are names ("m0", "m1" and so on), or the words "leader", "followers" and "all".
 */
export class TestCluster extends TestServer {
  /** Client URLs by member name. */
  readonly endpoints: Readonly<Record<string, string>>;
  /** Credentials ("root:PASSWORD") for `moveLeader` and `expireSession`, once authentication is enabled. */
  user: string | undefined;
  readonly #control: string;

  private constructor(launched: Launched) {
    super(launched);
    this.endpoints = Object.fromEntries(this.endpoint.split(",").map((url, index) => [`m${index}`, url]));
    this.#control = launched.control;
  }

  /** Starts `batond --dev --members N`, and waits until it is ready. */
  static override async start(options: ClusterOptions = {}): Promise<TestCluster> {
    validate.options(options, { ...SERVER_RULES, members: validate.integer(1) });
    const { binary, members = 3, args = [] } = options;
    return new TestCluster(await launch({ binary, args: [`--members=${members}`, ...args] }, 2));
  }

  /** Returns the name of the Raft leader, after any election in progress. Rejects without quorum. */
  async leader(): Promise<string> {
    for (;;) {
      // Unlike "status", selecting the leader waits for one. The leader is never paused, so this changes nothing.
      const { leader } = await this.#call("resume", { members: ["leader"] });
      if (leader) return leader;
    }
  }

  /** Crashes the members with SIGKILL. */
  async kill(...members: string[]): Promise<void> {
    await this.#call("kill", { members });
  }

  /** Shuts the members down gracefully, one at a time. */
  async stop(...members: string[]): Promise<void> {
    await this.#call("stop", { members });
  }

  /** Starts the members with their data, one at a time. A running member is stopped first. */
  async restart(...members: string[]): Promise<void> {
    await this.#call("restart", { members });
  }

  /** Freezes the members with SIGSTOP. */
  async pause(...members: string[]): Promise<void> {
    await this.#call("pause", { members });
  }

  /** Ends a pause. */
  async resume(...members: string[]): Promise<void> {
    await this.#call("resume", { members });
  }

  /** Separates the members from all other members. Clients still reach both sides. */
  async partition(...members: string[]): Promise<void> {
    await this.#call("partition", { members });
  }

  /** Separates the members from their clients. */
  async cutOffClients(...members: string[]): Promise<void> {
    await this.#call("cut-off-clients", { members });
  }

  /** Ends all partitions, cut-offs and pauses, and starts the stopped members. */
  async heal(): Promise<void> {
    await this.#call("heal", {});
  }

  /** Heals the cluster and deletes all its data. */
  async reset(): Promise<void> {
    await this.#call("reset", {});
  }

  /** Transfers Raft leadership to the named member, or to any follower. */
  async moveLeader(to?: string): Promise<void> {
    await this.#call("move-leader", { to, user: this.user });
  }

  /** Ends the client's session, with its holds, jobs and shards. The client finds out shortly afterwards. */
  async expireSession(client: Client): Promise<void> {
    const session = client.sessionId?.toString();
    if (!session) throw new Invalid("the client has no session to expire: acquire a hold or start a worker first");
    await this.#call("expire-session", { session, user: this.user });
  }

  override async close(): Promise<void> {
    // A client that cannot reach a quorum would wait for its timeouts.
    await this.heal().catch(() => undefined);
    await super.close();
  }

  async #call(name: string, fields: object): Promise<{ leader?: string | null }> {
    // Not `fetch`, which an application's tests often replace with a mock.
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request(`${this.#control}/${name}`, { method: "POST", agent: false, signal: AbortSignal.timeout(CONTROL_TIMEOUT) }, resolve)
        .on("error", (cause) => reject(new BatonError(`the cluster is closed or does not respond: ${cause.message}`, { cause })))
        .end(JSON.stringify(fields));
    });
    const status = (await json(response)) as { leader?: string | null; error?: string };
    if (status.error) throw new BatonError(status.error);
    return status;
  }
}

// The conformance driver. sdk/conformance/README.md describes its protocol.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";

import {
  Client,
  JobFailed,
  name as nameOf,
  Postpone,
  shardOf,
  type Candidate,
  type Hold,
  type Job,
  type LockOptions,
  type Shard,
} from "baton-client";

interface Command {
  op: string;
  id: number;
  name: string;
  key: string;
  value: string;
  queue: string;
  payload: string;
  group: string;
  worker: string;
  address: string;
  count: number;
  limit?: number;
  work: number;
  target: number;
  prefix: string;
  revision: number;
  parts: string[];
  outcome: "ok" | "fail" | "permanent" | "postpone" | "unprintable" | "stop" | "rethrow" | "wrap";
  message?: string;
  echo?: boolean;
  replace?: boolean;
  attempts?: number;
  tenant?: string;
  part_of?: string;
  after?: string;
  allow_dead_parts?: boolean;
  job: string;
  run?: string;
  try?: boolean;
  background_release?: boolean;
  then?: string[];
  shared?: boolean;
  election?: boolean;
  priority?: number;
  watch?: boolean;
  blind?: boolean;
  linger?: boolean;
  timeout_ms?: number;
  stall_ms?: number;
  grace_ms?: number;
  concurrency?: number;
}

/** Something to do inside a work's own async context. Returns true to end the work. */
type Action = () => boolean | Promise<boolean>;

interface Work {
  subject: Hold | Job<unknown> | Shard;
  /** Emits an event about the work. */
  report: (event: string) => void;
  actions: Action[];
  /** Set once the callback has ended, which also aborts its signal. */
  isOver?: boolean;
  wake?: () => void;
  /** The error of the last failed `put` or `nest`. */
  lastError?: unknown;
}

class Failed extends Error {
  override readonly name = "Failed";
}

class Unprintable extends Error {
  override get message(): string {
    throw new TypeError("no message");
  }
}

const works: Work[] = [];
const candidates = new Map<number, Candidate>();
const cancellers = new Map<number, AbortController>();

function emit(event: object): void {
  process.stdout.write(`${JSON.stringify(event)}\n`);
}

function describe(error: unknown): object {
  if (error instanceof Unprintable) return { error: "Unprintable" };
  const { name, message } = error as Error;
  return { error: name === "AbortError" ? "Cancelled" : name, message };
}

function workOf({ work }: Command): Work {
  const found = works[work - 1];
  if (!found) throw new RangeError(`unknown work ${work}`);
  return found;
}

function enqueue(work: Work, action: Action): void {
  work.actions.push(action);
  work.wake?.();
}

function describeJob({ id, bytes, attempt, maxAttempts, lastError, batch }: Job<unknown>): object {
  const payload = Buffer.from(bytes).toString("latin1");
  return { job: id, payload, attempt, max_attempts: maxAttempts === Infinity ? 0 : maxAttempts, last_error: lastError, batch };
}

function start({ id, op }: Command, subject: Work["subject"]): Work {
  const number = works.length + 1;
  const report = (event: string): void => {
    if (!work.isOver) emit({ id, event, work: number });
  };
  const work: Work = { subject, report, actions: [] };
  const job = "attempt" in subject ? describeJob(subject) : {};
  const shard = op === "shards" ? { shard: (subject as Shard).id } : {};
  emit({ id, event: "started", work: works.push(work), token: subject.token.toString(), ...job, ...shard });
  return work;
}

function watchSignal({ subject: { signal }, report }: Work): void {
  if (signal.aborted) report("signal");
  else signal.addEventListener("abort", () => report("signal"));
}

/** Runs the work's actions until one ends it. */
async function perform(work: Work): Promise<void> {
  for (;;) {
    const action = work.actions.shift();
    if (!action) await new Promise<void>((resolve) => (work.wake = resolve));
    else if (await action()) return;
  }
}

/** Returns a candidate's listener, each of whose calls waits for a `finish`. */
function listener(command: Command): (isLeader: boolean, term: Hold) => Promise<void> {
  let latest: Work;
  return (isLeader, term) => {
    if (isLeader) latest = start(command, term);
    else latest.report("stopped");
    return perform(latest);
  };
}

async function runWork(command: Command, subject: Work["subject"]): Promise<void> {
  const work = start(command, subject);
  if (!command.blind || subject.signal.aborted) watchSignal(work);
  if (command.op === "shards") (subject as Shard).lost.addEventListener("abort", () => work.report("lost"));
  await perform(work).finally(() => (work.isOver = true));
}

function addEffects(client: Client, job: Job<unknown>, command: Partial<Command>): void {
  const { echo, key, value = "", queue, payload = "", part_of: partOf } = command;
  if (echo) job.setOutput(job.payload);
  if (key) job.setResult(key, value);
  if (queue) job.thenPush(client.queue(queue, { encoding: "bytes" }), Buffer.from(payload, "latin1"), { partOf });
}

function finish(client: Client, work: Work, command: Command): boolean {
  const { outcome, message = "boom" } = command;
  if ("attempt" in work.subject) addEffects(client, work.subject, command);
  if (outcome === "fail") throw new Failed(message);
  if (outcome === "permanent") throw new JobFailed(message, { permanent: true });
  if (outcome === "postpone") throw new Postpone(50);
  if (outcome === "unprintable") throw new Unprintable();
  if (outcome === "rethrow") throw work.lastError;
  if (outcome === "wrap") throw new AggregateError([work.lastError], "a child task has failed");
  if (outcome === "stop") work.subject.signal.throwIfAborted();
  return true;
}

async function execute(client: Client, command: Command, signal: AbortSignal): Promise<object | undefined> {
  const { id, name } = command;
  const hold = (): Hold => workOf(command).subject as Hold;
  const remember = (error: unknown): never => {
    workOf(command).lastError = error;
    throw error;
  };
  switch (command.op) {
    case "lock": {
      const mode = command.shared ? "shared" : "exclusive";
      const timeout = command.try ? 0 : command.timeout_ms;
      const options = { signal, timeout, backgroundRelease: command.background_release };
      const callback = (held: Hold): Promise<void> => runWork(command, held);
      if (command.limit) await client.semaphore(name, { limit: command.limit }).request(options, callback);
      else await client.locks.request(name, { ...options, mode }, callback);
      for (const next of command.then ?? []) await client.locks.request(next, { backgroundRelease: true }, () => undefined);
      break;
    }
    case "acquire": {
      const { election, value, priority } = command;
      const work = start(
        command,
        await (election ? client.election(name).campaign(value, { priority }) : client.locks.acquire(name)),
      );
      if (command.watch) watchSignal(work);
      break;
    }
    case "resume":
      await hold().resume();
      watchSignal(workOf(command));
      return { token: hold().token.toString() };
    case "name":
      return { name: nameOf(...command.parts) };
    case "release":
      await hold().release();
      break;
    case "finish":
      enqueue(workOf(command), () => finish(client, workOf(command), command));
      break;
    case "check":
      if (command.stall_ms) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, command.stall_ms);
      workOf(command).subject.check();
      break;
    case "step":
      return { signalled: workOf(command).subject.signal.aborted };
    case "put":
      await hold().put(command.key, command.value).catch(remember);
      break;
    case "nest":
      await new Promise((resolve, reject) => {
        enqueue(workOf(command), async () => {
          const nested = command.run
            ? execute(client, { ...command, op: command.run }, signal)
            : client.locks.request(name, Boolean);
          await nested.then(resolve, reject);
          return false;
        });
      }).catch(remember);
      break;
    case "lead":
      await client.election(name).run(command.value, (leadership) => runWork(command, leadership), { signal });
      break;
    case "candidate":
      candidates.set(id, client.election(name).candidate(command.value, { onChange: listener(command) }));
      break;
    case "leader": {
      const candidate = candidates.get(command.target);
      const leader = await candidate?.leader();
      return { leads: candidate?.isLeader, token: leader?.token.toString(), value: leader?.value };
    }
    case "observe":
      for await (const leader of client.election(name).observe({ signal })) {
        emit({ id, event: "leader", token: leader?.token.toString(), value: leader?.value });
      }
      break;
    case "config":
      for await (const { values } of client.config(command.prefix).watch({ signal })) emit({ id, event: "config", values });
      break;
    case "watch": {
      const changes = await client.kv.watch(command.prefix, { prefix: true, fromRevision: BigInt(command.revision), signal });
      for await (const { key, value, revision } of changes)
        emit({ id, event: "change", key, value, revision: revision.toString() });
      break;
    }
    case "push": {
      const { group, key, attempts, replace, tenant, part_of: partOf, after, allow_dead_parts: allowDeadParts } = command;
      const options = {
        group,
        key,
        attempts,
        tenant,
        partOf,
        after,
        allowDeadParts,
        onDuplicate: replace ? "REPLACE" : "SKIP",
      } as const;
      const pushed = await client.queue(command.queue, { encoding: "bytes" }).push(Buffer.from(command.payload, "latin1"), options);
      return { job: pushed.id, existed: pushed.existed };
    }
    case "wait":
      await client.queue(command.queue, { encoding: "bytes" }).wait(command.job);
      break;
    case "work": {
      const onError = (error: unknown): void => emit({ id, event: "error", ...describe(error) });
      const options = { concurrency: command.concurrency, grace: command.grace_ms, signal, onError };
      const routes = command.queue.split(",").map((queue) => client.queue(queue).route((job) => runWork(command, job)));
      await client.workQueues(routes, options).done;
      break;
    }
    case "shards": {
      const options = { workerId: command.worker, address: command.address, signal };
      await client.shards(command.group, { count: command.count }).run((shard) => runWork(command, shard), options);
      break;
    }
    case "shard_of":
      return { shard: shardOf(command.key, command.count) };
    case "owner_of": {
      const owner = await client.shards(command.group).ownerOf(command.key);
      return owner && { shard: owner.shard, worker: owner.worker, address: owner.address, token: owner.token.toString() };
    }
    case "cancel":
      cancellers.get(command.target)?.abort();
      break;
    case "close":
      await client.close();
      break;
    case "health": {
      const { error } = await client.health();
      return error && describe(error);
    }
    case "stats":
      return { tasks: process.getActiveResourcesInfo().length };
    case "fork": {
      const child = command.linger ? spawn("sleep", ["120"], { stdio: "ignore" }) : spawn("true", { stdio: "ignore" });
      await once(child, command.linger ? "spawn" : "exit");
      break;
    }
    case "misspell":
      await client.locks.request("misspelt", { timout: 1000 } as LockOptions, () => undefined);
      break;
    default:
      throw new RangeError(`unknown op ${command.op}`);
  }
  return undefined;
}

function serve(client: Client): void {
  createInterface(process.stdin)
    .on("close", () => process.exit())
    .on("line", (line) => {
      const command = JSON.parse(line) as Command;
      const canceller = new AbortController();
      cancellers.set(command.id, canceller);
      void execute(client, command, canceller.signal)
        .catch(describe)
        .then((result) => {
          cancellers.delete(command.id);
          emit({ id: command.id, event: "done", ...result });
        });
    });
}

try {
  serve(new Client());
  emit({ event: "ready" });
} catch (error) {
  emit({ event: "ready", ...describe(error) });
}

// An HTTP service that exports under a lock, and cleans up while it is the leader.

import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Hold } from "baton-client";

const replica = process.env.REPLICA ?? "local";
const client = new Client();

/** Stands for a second of work that must not run in two places at once. */
async function work(task: string, hold: Hold): Promise<void> {
  const record = (event: string) => console.log(`work ${event} ${task} ${replica} ${hold.token}`);
  record("begin");
  try {
    for (let step = 0; step < 10; step++) {
      hold.check();
      await sleep(100);
    }
    record("commit");
  } finally {
    record("end");
  }
}

const server = createServer((request, response) => {
  if (request.method !== "POST" || request.url !== "/export") {
    response.writeHead(404).end();
    return;
  }
  client.locks
    .request("node.export", { timeout: 10_000 }, (hold) => work("export", hold))
    .then(
      () => response.end(),
      (error: unknown) => response.writeHead(503).end(String(error)),
    );
}).listen(Number(process.env.PORT ?? 8080), "127.0.0.1");

const stopping = new AbortController();
for (const signal of ["SIGTERM", "SIGINT"]) process.once(signal, () => stopping.abort());

async function cleanUp(term: Hold): Promise<never> {
  for (;;) await work("cleanup", term);
}

try {
  await client.election("node.cleanup").run(replica, cleanUp, { signal: stopping.signal });
} finally {
  await once(server.close(), "close"); // waits for the running requests
  await client.close();
}

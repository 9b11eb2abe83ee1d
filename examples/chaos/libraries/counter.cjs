// An unfenced read-modify-write under the "lock" or the "election" of npm's etcd3.
const { once } = require("node:events");
const { setTimeout: sleep } = require("node:timers/promises");
const { Etcd3, EtcdLockFailedError } = require("etcd3");
const { Pool } = require("pg");

const client = new Etcd3({ hosts: process.env.BATON_ENDPOINTS.split(",") });
const db = new Pool();

/** @returns {Promise<void>} */
async function issue() {
  const { rows } = await db.query("SELECT count(*) FROM issued");
  await db.query("INSERT INTO issued VALUES ($1)", [rows[0].count]);
}

/** @returns {Promise<never>} */
async function withLock() {
  for (;;) {
    try {
      await client.lock("counter").ttl(2).do(issue);
    } catch (error) {
      if (!(error instanceof EtcdLockFailedError)) throw error;
    }
    await sleep(50);
  }
}

/** @returns {Promise<never>} */
async function withElection() {
  // The loss of the lease is an unhandled "error" event, which ends the process.
  await once(client.election("counter", 2).campaign(String(process.pid)), "elected");
  for (;;) {
    await issue();
    await sleep(50);
  }
}

void (process.argv[2] === "lock" ? withLock() : withElection());

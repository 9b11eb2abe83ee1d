// Locks of one client of Baton or etcd, by name.

import { Etcd3 } from "etcd3";
import { Client } from "../../typescript/dist/index.js";

const TTL_SECONDS = 60;

function batonLocks(urls, backgroundRelease = false) {
  const client = new Client({ endpoints: urls.split(","), ttl: TTL_SECONDS * 1000 });
  return (name) => client.locks.acquire(name, { backgroundRelease });
}

function etcdLocks(url) {
  const client = new Etcd3({ hosts: url });
  return (name) => client.lock(name).ttl(TTL_SECONDS).acquire();
}

/** @type {Record<string, (url: string) => (name: string) => Promise<{ release(): Promise<unknown> }>>} */
export const LOCKS = { baton: batonLocks, "baton-no-wait": (urls) => batonLocks(urls, true), etcd: etcdLocks };

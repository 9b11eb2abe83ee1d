import assert from "node:assert/strict";
import { test } from "node:test";

import { connect, member, mock, until } from "./support.js";

test("an observer follows a cluster whose revision went back", async (t) => {
  const responses = [{ revision: "50", leader: { value: "old" } }];
  const cluster = await member(t, (call) =>
    call.reply(200, `${JSON.stringify({ result: responses.pop() ?? { revision: "2" } })}\n`),
  );
  const observer = (await connect(t, { endpoints: cluster.endpoint })).election("e").observe();
  assert.equal((await observer.next()).value?.value, "old");
  assert.equal((await observer.next()).value, null);
});

test("a configuration is not current during an outage, and logs each change once", async (t) => {
  const log: string[] = [];
  let isUp = true;
  const proxy = await mock(t, (call) => (isUp ? call.forward() : call.refuse("UNAVAILABLE")));
  const client = await connect(t, { endpoints: proxy.endpoint, logger: { warn: (line) => log.push(line) } });
  await using config = await client.config("p/").load();
  assert.equal(config.isCurrent, true);
  isUp = false;
  for (const call of proxy.calls) call.response.destroy();
  await until(() => proxy.calls.length > 4);
  assert.equal(config.isCurrent, false);
  isUp = true;
  await until(() => config.isCurrent);
  assert.match(log.join("\n"), /^.* is not current: .*\n.* is current again$/);
});

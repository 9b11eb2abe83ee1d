// A contender by the manual's `hold`: contend.mjs lock|read|semaphore|election|queue|several ENDPOINTS NAME TURNS [stay].
// Or one that waits for all others in each turn, shares work with them, and takes three numbers: contend.mjs meet ENDPOINTS NAME TURNS.
// Or one that starts in every second in which nobody else does: contend.mjs cron ENDPOINTS NAME SECONDS.
// Or an instance of a service, one who keeps to a rate, or one who changes a configuration: contend.mjs service|rate|config ….
import { follow } from './follow.mjs';
import { hold } from './hold.mjs';
import { read, still, write } from './keys.mjs';
import { acquire } from './rate.mjs';

const [kind, endpoints, name, turnsText, stay] = process.argv.slice(2);
const turns = Number(turnsText);
const pause = (milliseconds) => new Promise((done) => setTimeout(done, milliseconds));
// On Linux this is the clock that all processes of the machine share.
const now = () => process.hrtime.bigint();

// Gives the last answer.
async function ask(call, request) {
  const url = `http://${endpoints.split(',')[0]}/v1/${call}`;
  const answer = await fetch(url, { method: 'POST', body: JSON.stringify(request) });
  const text = await answer.text();
  if (!answer.ok) throw new Error(text);
  return JSON.parse(text.trim().split('\n').at(-1));
}

async function meet(turn) {
  const place = `${name}-${turn}`;
  await ask('barrier/close', { barrier: place });
  const arrived = now();
  const count = Number(process.env.CONTENDERS);
  const { missing } = await ask('latch/arrive', { latch: place, count, who: String(process.pid) });
  // The last to come lets the others go.
  if (!missing) await ask('barrier/open', { barrier: place });
  const latch = await ask('latch/wait', { latch: place });
  const barrier = await ask('barrier/wait', { barrier: place });
  if (!latch.result || latch.result.missing || !barrier.result?.open) throw new Error(JSON.stringify([latch, barrier]));
  console.log(`met ${turn} ${arrived} ${now()}`);
  await gather(turn, `${place}-group`);
  console.log(`got ${turn} ${await once(turn)}`);
  const asked = now();
  const first = turn % 2 ? await transact() : Number((await ask('counter', { counter: name, add: 3 })).before ?? 0);
  console.log(`took ${first} ${first + 3} ${asked} ${now()}`);
}

// Joins a group, and counts the members once all have joined.
function gather(turn, group) {
  const who = String(process.pid);
  return hold({ group, member: who }, async () => {
    for (const step of ['joined', 'counted']) {
      const latch = `${group}-${step}`;
      await ask('latch/arrive', { latch, count: Number(process.env.CONTENDERS), who });
      await ask('latch/wait', { latch });
      if (step === 'joined') console.log(`saw ${turn} ${(await ask('group/list', { group })).members.length}`);
    }
  });
}

// Does the work of a turn, or gets its result.
function once(turn) {
  const work = `baton.recipes/once/${name}-${turn}/`;
  return hold({ lock: work + 'line' }, async (held) => {
    const { values } = await read(work + 'result');
    if (work + 'result' in values) return values[work + 'result'];
    console.log(`did ${turn}`);
    if (!await write({ [work + 'result']: 'node' }, still(held))) throw new Error('the turn was lost');
    return 'node';
  });
}

// Takes three numbers by a transaction.
async function transact() {
  const key = `baton.recipes/counter/${name}`;
  for (;;) {
    const { values, unchanged } = await read(key);
    const first = Number(values[key] ?? 0);
    if (await write({ [key]: first + 3 }, unchanged)) return first;
  }
}

// Starts in every second in which nobody else does.
async function cron(end) {
  const last = `baton.recipes/cron/${name}`;
  for (let due; (due = Math.floor(Date.now() / 1000) + 1) <= end;) {
    while (Date.now() < due * 1000) await pause(due * 1000 - Date.now());
    await hold({ lock: name }, async (held) => {
      const { values } = await read(last);
      if (Number(values[last] ?? 0) < due && await write({ [last]: due }, still(held))) console.log(`did ${due}\ngot ${due} node`);
    });
  }
}

// An instance under the address of this turn, until it has found those of all others. After the last turn, some may have left.
function serve(turn) {
  const registered = now();
  return hold({ service: name, instance: { address: `${process.pid}:${turn}` } }, async () => {
    for await (const instances of follow(`${name}/`)) {
      const found = Object.values(instances).map((text) => JSON.parse(text).Addr.split(':'));
      const isNow = found.every(([, turnOf]) => Number(turnOf) >= turn);
      const who = new Set(found.map(([who]) => who));
      if (isNow && (turn === turns || who.size === Number(process.env.CONTENDERS))) break;
    }
    if (turn < turns) console.log(`found ${turn} ${registered} ${now()}`);
  });
}

async function takePermit() {
  const asked = now();
  await acquire(name, 10, 100);
  console.log(`permitted ${asked} ${now()}`);
}

// Adds one to both keys of a configuration in each turn, and tells every configuration that it sees.
async function configure() {
  const [one, other] = [`${name}/one`, `${name}/other`];
  let turn = 0;
  for await (const config of follow(`${name}/`)) {
    console.log(`configured ${config.one ?? 0} ${config.other ?? 0}`);
    if (Number(config.one) === turns * Number(process.env.CONTENDERS)) return;
    for (let done = turn++ >= turns; !done;) {
      const { values, unchanged } = await read(one);
      const number = Number(values[one] ?? 0) + 1;
      done = await write({ [one]: number, [other]: number }, unchanged);
    }
  }
}

async function take(turn) {
  const [one, other] = ['ab', 'bc', 'ca'][turn % 3];
  const wanted = {
    read: { lock: name, read: true },
    semaphore: { semaphore: name, limit: 3 },
    several: { lock: `${name}/${one}`, also: [`${name}/${other}`] },
  }[kind] ?? { [kind]: name };
  if (kind === 'queue') await ask('queue/push', { queue: name, text: 'node' });
  await hold(wanted, async ({ fencing_token: token, job }) => {
    const what = kind === 'several' ? `${one}+${other}` : job?.id ?? '';
    const share = kind === 'lock' || kind === 'election' ? '' : ` 1 ${what}`;
    console.log(`enter ${token} ${now()}${share}`);
    if (turn === turns) await new Promise(() => {});
    await pause(2);
    console.log(`leave ${token} ${now()}`);
    if (job) await ask('queue/acknowledge', { queue: name, id: job.id, fencing_token: token });
  });
}

const turnOf = { meet, rate: takePermit }[kind] ?? take;
if (kind === 'cron') await cron(Date.now() / 1000 + turns + 1);
else if (kind === 'config') await configure();
else if (kind === 'service') for (let turn = 0; turn <= turns; turn++) await serve(turn);
else for (let turn = 0; turn < turns || stay; turn++) await turnOf(turn);

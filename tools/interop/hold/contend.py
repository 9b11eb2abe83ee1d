"""A contender by the manual's `hold`: contend.py lock|read|semaphore|election|queue|several ENDPOINTS NAME TURNS [stay].

Or one that waits for all others in each turn, shares work with them, and takes three numbers: contend.py meet ENDPOINTS NAME TURNS.
Or one that starts in every second in which nobody else does: contend.py cron ENDPOINTS NAME SECONDS.
Or an instance of a service, one who keeps to a rate, or one who changes a configuration: contend.py service|rate|config ….
"""

import json
import os
import sys
import time
from urllib.request import urlopen

from follow import follow
from hold import hold
from keys import read, still, write
from rate import acquire

kind, endpoints, name, turns, *stay = sys.argv[1:]
WANTED = {"read": {"lock": name, "read": True}, "semaphore": {"semaphore": name, "limit": 3}}
now = time.monotonic_ns


def ask(call, **request):
    """The last answer."""
    answers = urlopen(f"http://{endpoints.split(',')[0]}/v1/{call}", json.dumps(request).encode()).read()
    return json.loads(answers.splitlines()[-1])


def meet(turn):
    place = f"{name}-{turn}"
    ask("barrier/close", barrier=place)
    arrived = now()
    # The last to come lets the others go.
    if "missing" not in ask("latch/arrive", latch=place, count=int(os.environ["CONTENDERS"]), who=str(os.getpid())):
        ask("barrier/open", barrier=place)
    latch, barrier = ask("latch/wait", latch=place), ask("barrier/wait", barrier=place)
    if latch != {"result": {}} or barrier != {"result": {"open": True}}:
        raise SystemExit(f"{latch} {barrier}")
    print("met", turn, arrived, now(), flush=True)
    gather(turn, place + "-group")
    print("got", turn, once(turn), flush=True)
    asked = now()
    first = transact() if turn % 2 else int(ask("counter", counter=name, add=3).get("before", 0))
    print("took", first, first + 3, asked, now(), flush=True)


def gather(turn, group):
    """Joins a group, and counts the members once all have joined."""
    with hold(group=group, member=str(os.getpid())):
        for step in "joined", "counted":
            place = f"{group}-{step}"
            ask("latch/arrive", latch=place, count=int(os.environ["CONTENDERS"]), who=str(os.getpid()))
            ask("latch/wait", latch=place)
            if step == "joined":
                print("saw", turn, len(ask("group/list", group=group)["members"]), flush=True)


def once(turn):
    """Does the work of a turn, or gets its result."""
    work = f"baton.recipes/once/{name}-{turn}/"
    with hold(lock=work + "line") as (held, lost):
        values, _ = read(work + "result")
        if not values:
            print("did", turn, flush=True)
            values = {work + "result": "python"}
            if not write(values, still(held)):
                raise SystemExit("the turn was lost")
    return values[work + "result"]


def transact():
    """Takes three numbers by a transaction."""
    key = f"baton.recipes/counter/{name}"
    while True:
        values, unchanged = read(key)
        first = int(values.get(key, 0))
        if write({key: first + 3}, unchanged):
            return first


def cron(end):
    """Starts in every second in which nobody else does."""
    last = f"baton.recipes/cron/{name}"
    while (due := int(time.time()) + 1) <= end:
        time.sleep(due - time.time())
        with hold(lock=name) as (held, lost):
            values, _ = read(last)
            if int(values.get(last, 0)) < due and write({last: due}, still(held)):
                print(f"did {due}\ngot {due} python", flush=True)


def serve(turn):
    """An instance under the address of this turn, until it has found those of all others. After the last turn, some may have left."""
    registered = now()
    with hold(service=name, instance={"address": f"{os.getpid()}:{turn}"}):
        for instances in follow(name + "/"):
            found = [json.loads(text)["Addr"].split(":") for text in instances.values()]
            is_now = all(int(turn_of) >= turn for _, turn_of in found)
            if is_now and (turn == int(turns) or len({who for who, _ in found}) == int(os.environ["CONTENDERS"])):
                break
        if turn < int(turns):
            print("found", turn, registered, now(), flush=True)


def take_permit():
    asked = now()
    acquire(name, 10, 0.1)
    print("permitted", asked, now(), flush=True)


def configure():
    """Adds one to both keys of a configuration in each turn, and tells every configuration that it sees."""
    one, other = name + "/one", name + "/other"
    for turn, config in enumerate(follow(name + "/")):
        print("configured", config.get("one", 0), config.get("other", 0), flush=True)
        if int(config.get("one", 0)) == int(turns) * int(os.environ["CONTENDERS"]):
            return
        done = turn >= int(turns)
        while not done:
            values, unchanged = read(one)
            number = int(values.get(one, 0)) + 1
            done = write({one: number, other: number}, unchanged)


def take(turn):
    wanted, locks = WANTED.get(kind, {kind: name}), ""
    if kind == "several":
        one, other = ("ab", "bc", "ca")[turn % 3]
        wanted, locks = {"lock": f"{name}/{one}", "also": [f"{name}/{other}"]}, f"{one}+{other}"
    if kind == "queue":
        ask("queue/push", queue=name, text="python")
    with hold(**wanted) as (held, lost):
        token, job = held["fencing_token"], held.get("job", {}).get("id", "")
        share = [] if kind in ("lock", "election") else [1, job or locks]
        print("enter", token, now(), *share, flush=True)
        if turn == int(turns):
            lost.wait()
        time.sleep(0.002)
        print("leave", token, now(), flush=True)
        if job:
            ask("queue/acknowledge", queue=name, id=job, fencing_token=token)


if kind == "cron":
    cron(time.time() + int(turns) + 1)
elif kind == "config":
    configure()
elif kind == "service":
    for turn in range(int(turns) + 1):
        serve(turn)
else:
    for turn in range(int(turns) + len(stay)):
        meet(turn) if kind == "meet" else take_permit() if kind == "rate" else take(turn)

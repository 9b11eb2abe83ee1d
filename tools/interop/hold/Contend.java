import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * A contender by the server's calls: Contend lock|read|semaphore|election|queue|several ENDPOINTS NAME TURNS [stay].
 * Or one that waits for all others in each turn, shares work with them, and takes three numbers: Contend meet ENDPOINTS NAME TURNS.
 * Or one that starts in every second in which nobody else does: Contend cron ENDPOINTS NAME SECONDS.
 * Or an instance of a service, one who keeps to a rate, or one who changes a configuration: Contend service|rate|config ….
 */
record Contend(Calls calls, String name, int turns) {
    private static final Pattern ADDRESS = Pattern.compile("\"address\":\"([^:]+):(\\d+)\"");
    /** Ten permits in this time, and as many at once. */
    private static final long RATE_MILLIS = 100;

    public static void main(String[] arguments) throws Exception {
        String kind = arguments[0];
        Calls calls = new Calls(arguments[1].split(",")[0]);
        Contend contender = new Contend(calls, arguments[2], Integer.parseInt(arguments[3]));
        switch (kind) {
            case "cron" -> contender.cron(System.currentTimeMillis() / 1000 + contender.turns + 1);
            case "config" -> contender.configure();
            case "service" -> {
                for (int turn = 0; turn <= contender.turns; turn++) {
                    contender.serve(turn);
                }
            }
            default -> {
                for (int turn = 0; turn < contender.turns || arguments.length > 4; turn++) {
                    switch (kind) {
                        case "meet" -> contender.meet(turn);
                        case "rate" -> contender.takePermit();
                        default -> contender.take(kind, turn);
                    }
                }
            }
        }
    }

    private void take(String kind, int turn) throws Exception {
        String[] locks = new String[][] {{"a", "b"}, {"b", "c"}, {"c", "a"}}[turn % 3];
        String wanted = switch (kind) {
            case "read" -> "{\"lock\": \"%s\", \"read\": true}".formatted(name);
            case "semaphore" -> "{\"semaphore\": \"%s\", \"limit\": 3}".formatted(name);
            case "several" -> "{\"lock\": \"%1$s/%2$s\", \"also\": [\"%1$s/%3$s\"]}".formatted(name, locks[0], locks[1]);
            default -> "{\"%s\": \"%s\"}".formatted(kind, name);
        };
        if (kind.equals("queue")) {
            calls.last("/v1/queue/push", "{\"queue\": \"%s\", \"text\": \"java\"}".formatted(name));
        }
        try (Calls.Held held = calls.hold(wanted)) {
            String share = switch (kind) {
                case "lock", "election" -> "";
                case "several" -> " 1 " + String.join("+", locks);
                case "queue" -> " 1 " + Calls.field("id", held.answer());
                default -> " 1";
            };
            // On Linux this is the clock that all processes of the machine share.
            System.out.println("enter " + held.token() + " " + System.nanoTime() + share);
            if (turn == turns) {
                Thread.currentThread().join();
            }
            Thread.sleep(2);
            System.out.println("leave " + held.token() + " " + System.nanoTime());
            if (kind.equals("queue")) {
                String job = "{\"queue\": \"%s\", \"id\": \"%s\", \"fencing_token\": %s}";
                calls.last("/v1/queue/acknowledge", job.formatted(name, Calls.field("id", held.answer()), held.token()));
            }
        }
    }

    private void meet(int turn) throws Exception {
        String place = name + "-" + turn;
        String barrier = "{\"barrier\": \"%s\"}".formatted(place);
        calls.last("/v1/barrier/close", barrier);
        long arrived = System.nanoTime();
        // The last to come lets the others go.
        if (!calls.last("/v1/latch/arrive", arrival(place)).contains("missing")) {
            calls.last("/v1/barrier/open", barrier);
        }
        String waited = calls.last("/v1/latch/wait", arrival(place)) + calls.last("/v1/barrier/wait", barrier);
        if (!waited.equals("{\"result\":{}}{\"result\":{\"open\":true}}")) {
            throw new IllegalStateException(waited);
        }
        System.out.println("met " + turn + " " + arrived + " " + System.nanoTime());
        gather(place + "-group", turn);
        System.out.println("got " + turn + " " + once("baton.recipes/once/" + place + "/", turn));
        long asked = System.nanoTime();
        String counted = calls.last("/v1/counter", "{\"counter\": \"%s\", \"add\": 3}".formatted(name));
        long end = Long.parseLong(Calls.field("value", counted));
        System.out.println("took " + (end - 3) + " " + end + " " + asked + " " + System.nanoTime());
    }

    private static String arrival(String latch) {
        return "{\"latch\": \"%s\", \"count\": %d, \"who\": \"%s\"}".formatted(latch, contenders(), who());
    }

    /** Joins a group, and counts the members once all have joined. */
    private void gather(String group, int turn) throws Exception {
        try (Calls.Held held = calls.hold("{\"group\": \"%s\", \"member\": \"%s\"}".formatted(group, who()))) {
            for (String step : List.of("joined", "counted")) {
                String latch = arrival(group + "-" + step);
                calls.last("/v1/latch/arrive", latch);
                calls.last("/v1/latch/wait", latch);
                if (step.equals("joined")) {
                    String members = calls.last("/v1/group/list", "{\"group\": \"%s\"}".formatted(group));
                    System.out.println("saw " + turn + " " + (members.split("\"member\":").length - 1));
                }
            }
        }
    }

    /** Does the work of a turn, or gets its result. */
    private String once(String work, int turn) throws Exception {
        try (Calls.Held held = calls.hold("{\"lock\": \"%sline\"}".formatted(work))) {
            Calls.Found result = calls.read(work + "result");
            if (result.value() != null) {
                return result.value();
            }
            System.out.println("did " + turn);
            if (!calls.write(Map.of(work + "result", "java"), held.still())) {
                throw new IllegalStateException("the turn was lost");
            }
            return "java";
        }
    }

    /** Starts in every second in which nobody else does. */
    private void cron(long end) throws Exception {
        String last = "baton.recipes/cron/" + name;
        for (long due = System.currentTimeMillis() / 1000 + 1; due <= end; due = System.currentTimeMillis() / 1000 + 1) {
            while (System.currentTimeMillis() < due * 1000) {
                Thread.sleep(due * 1000 - System.currentTimeMillis());
            }
            try (Calls.Held held = calls.hold("{\"lock\": \"%s\"}".formatted(name))) {
                if (calls.read(last).number() < due && calls.write(Map.of(last, due), held.still())) {
                    System.out.println("did " + due + "\ngot " + due + " java");
                }
            }
        }
    }

    /** Is an instance under the address of this turn, until it has found those of all others. After the last turn, some may have left. */
    private void serve(int turn) throws Exception {
        long registered = System.nanoTime();
        String instance = "{\"service\": \"%s\", \"instance\": {\"address\": \"%s:%d\"}}".formatted(name, who(), turn);
        try (Calls.Held held = calls.hold(instance);
                Stream<String> answers = calls.ask("/v1/service/watch", "{\"service\": \"%s\"}".formatted(name))) {
            for (Iterator<String> each = answers.iterator(); ; ) {
                List<MatchResult> found = ADDRESS.matcher(each.next()).results().toList();
                boolean isNow = found.stream().allMatch(it -> Integer.parseInt(it.group(2)) >= turn);
                if (isNow && (turn == turns || found.stream().map(it -> it.group(1)).distinct().count() == contenders())) {
                    break;
                }
            }
            if (turn < turns) {
                System.out.println("found " + turn + " " + registered + " " + System.nanoTime());
            }
        }
    }

    private void takePermit() throws Exception {
        String key = "baton.recipes/rate/" + name;
        long asked = System.nanoTime();
        while (true) {
            Calls.Found usedUp = calls.read(key);
            long now = System.currentTimeMillis() * 1_000_000;
            long next = Math.max(usedUp.number(), now) + RATE_MILLIS * 100_000;
            if (calls.write(Map.of(key, next), usedUp.unchanged())) {
                Thread.sleep(Math.max((next - now) / 1_000_000 - RATE_MILLIS, 0));
                break;
            }
        }
        System.out.println("permitted " + asked + " " + System.nanoTime());
    }

    /** Adds one to both keys of a configuration in each turn, and tells every configuration that it sees. */
    private void configure() throws Exception {
        try (Stream<String> answers = calls.ask("/v1/follow", "{\"prefix\": \"%s/\"}".formatted(name))) {
            Iterator<String> each = answers.iterator();
            for (int turn = 0; ; turn++) {
                String seen = each.next();
                boolean isEmpty = !seen.contains("\"one\"");
                String one = isEmpty ? "0" : Calls.field("one", seen);
                System.out.println("configured " + one + " " + (isEmpty ? "0" : Calls.field("other", seen)));
                if (Long.parseLong(one) == (long) turns * contenders()) {
                    return;
                }
                if (turn < turns) {
                    change();
                }
            }
        }
    }

    private void change() throws Exception {
        while (true) {
            Calls.Found one = calls.read(name + "/one");
            long next = one.number() + 1;
            if (calls.write(Map.of(name + "/one", next, name + "/other", next), one.unchanged())) {
                return;
            }
        }
    }

    private static int contenders() {
        return Integer.parseInt(System.getenv("CONTENDERS"));
    }

    private static String who() {
        return Long.toString(ProcessHandle.current().pid());
    }
}

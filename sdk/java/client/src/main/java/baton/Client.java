package baton;

import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.OptionalLong;
import java.util.function.Consumer;
import javax.net.ssl.SSLContext;

/**
 * A client of a Baton cluster. Create one for each process and share it between threads.
 *
 * <p>All holds belong to one session, which the client opens on first use and renews in the background. The methods
 * that take a name return cheap handles and make no call.
 */
public final class Client implements AutoCloseable {
    private final Context context;
    private final ThreadLocal<Map<String, ReentrantView.Entry>> ownedLocks = ThreadLocal.withInitial(HashMap::new);

    /**
     * What the cluster supports.
     *
     * @param version Baton version of the member that responded
     * @param features names of the features that are usable now
     * @param minTtl shortest TTL of a session
     * @param maxRequestBytes maximum size of a request
     */
    public record Capabilities(String version, List<String> features, Duration minTtl, long maxRequestBytes) {}

    private Client(Settings settings) {
        context = new Context(settings);
    }

    /** Returns a client for these endpoints, or for those of the environment if there are none. Makes no call. */
    public static Client create(String... endpoints) {
        return (endpoints.length == 0 ? builder() : builder().endpoints(endpoints)).build();
    }

    /** Returns a builder for a client with further settings. */
    public static Builder builder() {
        return new Builder();
    }

    /** Returns a lock. With further names, each hold covers all of these locks or none. */
    public DistributedLock lock(String name, String... also) {
        return new DistributedLock(
                context, named("lock", name).with("also", List.of(also)), HoldOptions.NESTED, ownedLocks);
    }

    /** Returns a semaphore. If it already has another limit, that one applies, and the client logs a warning. */
    public DistributedSemaphore semaphore(String name, int limit) {
        return new DistributedSemaphore(
                context,
                named("semaphore", name).with("limit", Arguments.positive("limit", limit)),
                HoldOptions.NESTED);
    }

    /** Returns a leader election. */
    public Election election(String name) {
        return new Election(context, named("election", name), HoldOptions.NESTED);
    }

    /** Returns a run-once task. The name must not contain a slash. */
    public Once once(String name) {
        return new Once(context, name);
    }

    /** Returns a job queue. */
    public JobQueue queue(String name) {
        return new JobQueue(context, name);
    }

    /** Returns a builder for one worker of several queues; see {@link Worker.Builder#queue(String, int)}. */
    public Worker.Builder worker() {
        return new Worker.Builder(context);
    }

    /** Returns a shard group that exists already. */
    public ShardGroup shards(String name) {
        return new ShardGroup(context, name, null);
    }

    /** Returns a shard group, which its workers create with {@code config} if it does not exist. */
    public ShardGroup shards(String name, ShardConfig config) {
        return new ShardGroup(context, name, config.fields);
    }

    /** Returns a barrier. */
    public Barrier barrier(String name) {
        return new Barrier(context.transport, name);
    }

    /** Returns a latch that opens after {@code count} arrivals. */
    public Latch latch(String name, int count) {
        return new Latch(context.transport, name, count);
    }

    /** Returns a counter. */
    public Counter counter(String name) {
        return new Counter(context.transport, name);
    }

    /** Returns a rate limiter that issues {@code limit} permits in each {@code period}. */
    public RateLimiter rateLimiter(String name, int limit, Duration period) {
        Json request = named("limiter", name)
                .with("limit", Arguments.positive("limit", limit))
                .with("period_ms", Arguments.positiveMillis("period", period));
        return new RateLimiter(context.transport, request);
    }

    /** Returns a service. */
    public Service service(String name) {
        return new Service(context, name);
    }

    /** Returns a group. */
    public Group group(String name) {
        return new Group(context, name);
    }

    /** Returns the key-value store. */
    public Keys kv() {
        return new Keys(context);
    }

    /** Follows the values under a prefix, such as a configuration. The keys of the map have the prefix removed. */
    public Watch<Map<String, String>> config(String prefix, Consumer<Map<String, String>> listener) {
        return new Watch<>(
                context, "/v1/follow", named("prefix", prefix), snapshot -> snapshot.textMap("values"), listener);
    }

    /** Asks the cluster what it supports. Also works on a cluster that is too old for this client. */
    public Capabilities capabilities() {
        Json found = context.transport.read(Floor.CAPABILITIES_PATH, new Json());
        return new Capabilities(
                found.text("version"),
                found.list("features", String.class),
                Duration.ofMillis(found.number("min_ttl_ms")),
                found.number("max_request_bytes"));
    }

    /** Returns the ID of the live session, as in {@link LockStatus.Participant}, if there is one. Makes no call. */
    public OptionalLong sessionId() {
        return context.sessionId();
    }

    /** Returns the state of the session. Reads the clock and makes no call. */
    public SessionState state() {
        return context.state();
    }

    /**
     * Passes each later change of the {@link #state} to a listener, in order. All listeners share one thread, which
     * neither renews the session nor signals losses. A listener's exception is logged.
     */
    public Subscription onState(Consumer<SessionState> listener) {
        return context.states.subscribe(Objects.requireNonNull(listener, "listener"));
    }

    /** Like {@link #health(Duration)}, with a timeout of 2 s. */
    public Health health() {
        return health(Duration.ofSeconds(2));
    }

    /**
     * Checks the session, and reports a failure in the result instead of throwing. Makes no call while a session lives.
     * Otherwise it tries to open one within the timeout, so that a probe recovers without other traffic. It also fails
     * while a candidate, worker or registration retries after an error.
     */
    public Health health(Duration timeout) {
        return context.health(Clock.after(timeout));
    }

    /** Returns the description of this process that operators see beside its holds. */
    public String label() {
        return context.settings.label();
    }

    /**
     * Makes {@link #close} wait for work that has no hold but needs the client, such as a task that must delete an
     * {@link ExpiringKey}. The name appears in the warning if the wait times out.
     *
     * @throws ClosedException if the client is closing, unless the calling thread already has running work
     */
    public RunningWork beginWork(String name) {
        context.shutdown.admit();
        return context.shutdown.begin(Objects.requireNonNull(name, "name"), null);
    }

    /**
     * Stops the workers and candidates, fails the waiters, and waits for running work: callbacks, handlers and
     * candidates' listeners. That work can still use the client. Then signals every other unreleased hold, waits up to
     * one stop margin for its release, and ends all threads and connections. Further calls only wait for the first.
     *
     * <p>It never releases a hold for the application. A hold that is still unreleased, or whose work outlasts the
     * {@linkplain Builder#closeTimeout close timeout}, gets the loss signal and expires with the session.
     *
     * <p>Called from a callback, a handler or a listener, it returns at once and finishes in the background.
     */
    @Override
    public void close() {
        context.shutdown.close();
    }

    /** Called by the JUnit extension, through reflection, because it would be unsafe in an application. */
    void forgetBareHolds() {
        context.shutdown.forgetBareHolds();
    }

    private static Json named(String field, String name) {
        return Json.of(field, Objects.requireNonNull(name, field));
    }

    /**
     * The settings of a client. A setting that is not given comes from the variable {@code BATON_X}, {@code BATONCTL_X}
     * or {@code ETCDCTL_X}, in that order. Not thread-safe.
     */
    public static final class Builder {
        private final Settings.Explicit given = new Settings.Explicit();

        private Builder() {}

        /** Sets the members, as {@code host:port} or URLs. X is ENDPOINTS, and the default is 127.0.0.1:2379. */
        public Builder endpoints(String... endpoints) {
            given.endpoints = List.of(endpoints);
            return this;
        }

        /** Sets the order of the endpoints. The variable is BATON_ENDPOINT_ORDER, and the default is random. */
        public Builder endpointOrder(EndpointOrder order) {
            given.endpointOrder = order;
            return this;
        }

        /** Sets how long holds outlive a crash of this process. The variable is BATON_TTL, and the default is 10 s. */
        public Builder ttl(Duration ttl) {
            given.ttl = ttl;
            return this;
        }

        /**
         * Sets the minimum time between the loss signal and the moment when the server can expire the session. It must
         * be at most half of the TTL. The variable is BATON_STOP_MARGIN. The default, and the least that takes effect,
         * is the server's margin: a tenth of the TTL.
         */
        public Builder stopMargin(Duration margin) {
            given.stopMargin = margin;
            return this;
        }

        /**
         * Sets how long the session is suspended, instead of lost, once its deadline has passed; see {@link
         * Hold#resume}. The variable is BATON_SESSION_GRACE. The default is 0, which disables suspension.
         */
        public Builder sessionGrace(Duration grace) {
            given.sessionGrace = grace;
            return this;
        }

        /** Sets the label. The variable is BATON_LABEL, and the default has the user, host, PID and program. */
        public Builder label(String label) {
            given.label = label;
            return this;
        }

        /** Sets how long a call is retried. X is COMMAND_TIMEOUT, and the default is 10 s. */
        public Builder timeout(Duration timeout) {
            given.timeout = timeout;
            return this;
        }

        /**
         * Sets how long {@link Client#close} waits for running work, which may be 0. A worker's longer grace period
         * extends the wait. The variable is BATON_CLOSE_TIMEOUT, and the default is 30 s.
         */
        public Builder closeTimeout(Duration timeout) {
            given.closeTimeout = timeout;
            return this;
        }

        /** Sets the timeout of a connection attempt. X is DIAL_TIMEOUT, and the default is the client's timeout. */
        public Builder dialTimeout(Duration timeout) {
            given.dialTimeout = timeout;
            return this;
        }

        /** Sets the PEM file of the CAs that verify servers. X is CACERT, and the default is the JVM's trust store. */
        public Builder caCert(Path file) {
            given.caCert = file;
            return this;
        }

        /** Sets the PEM files of a client certificate and its PKCS#8, PKCS#1 or SEC1 key. X is CERT and KEY. */
        public Builder cert(Path certificate, Path key) {
            given.cert = certificate;
            given.key = key;
            return this;
        }

        /** Disables the verification of servers, for tests only. X is INSECURE_SKIP_TLS_VERIFY. */
        public Builder insecureSkipTlsVerify(boolean skip) {
            given.insecureSkipTlsVerify = skip;
            return this;
        }

        /** Uses an application's TLS context, such as one with a key store, instead of the other TLS settings. */
        public Builder sslContext(SSLContext sslContext) {
            given.sslContext = sslContext;
            return this;
        }

        /** Sets the credentials. The client logs in again when its token expires. X is USER and PASSWORD. */
        public Builder user(String name, String password) {
            given.user = name;
            given.password = password;
            return this;
        }

        /** Sets a JSON Web Token to use instead of a login. X is AUTH_JWT_TOKEN. */
        public Builder token(String token) {
            given.token = token;
            return this;
        }

        /** Adds a hook. Hooks are called in the order in which they were added. */
        public Builder hook(Hook hook) {
            given.hooks.add(Objects.requireNonNull(hook, "hook"));
            return this;
        }

        /** Adds middleware for every push and follow-up. Middleware is called in the order in which it was added. */
        public Builder pushMiddleware(PushMiddleware middleware) {
            given.pushMiddleware.add(Objects.requireNonNull(middleware, "middleware"));
            return this;
        }

        /** Adds middleware for the handlers of every worker. The first one is the outermost. */
        public Builder handlerMiddleware(Worker.Middleware middleware) {
            given.handlerMiddleware.add(Objects.requireNonNull(middleware, "middleware"));
            return this;
        }

        /** Reads the variables from this map instead of the process's environment. */
        public Builder environment(Map<String, String> variables) {
            given.environment = Map.copyOf(variables);
            return this;
        }

        /**
         * Returns the client. Makes no call, but loads the TLS settings if an endpoint needs them.
         *
         * @throws InvalidException if a setting is invalid
         */
        public Client build() {
            return new Client(new Settings(given));
        }
    }
}

package baton;

import java.util.concurrent.CompletableFuture;

/** The registration of a service's instance. A drain survives the loss of the session. */
public final class Registration extends Membership {
    private final String service;
    private final CompletableFuture<Void> draining = new CompletableFuture<>();
    private Instance instance;

    Registration(Context context, String service) {
        super(context, "the registration with service \"" + service + "\"");
        this.service = service;
    }

    /**
     * Replaces the registered instance, without a moment in which the service lacks it.
     *
     * @throws LostException if another client has replaced or removed the registration
     */
    public void update(Instance updated) {
        synchronized (lock) {
            publishInstance(updated);
            instance = updated;
        }
    }

    /** Sets the status to {@link Instance.Status#DRAINING}. */
    public void drain() {
        synchronized (lock) {
            update(instance.withStatus(Instance.Status.DRAINING));
        }
    }

    /** Returns whether the instance is draining, by its own or an operator's request. */
    public boolean isDraining() {
        return hold().isDraining();
    }

    /** Returns a future that completes when the instance first drains. */
    public CompletableFuture<Void> whenDraining() {
        return draining;
    }

    @Override
    void restore() {
        // The server forgets an operator's drain when the session ends.
        publishInstance(isDraining() ? instance.withStatus(Instance.Status.DRAINING) : instance);
    }

    private void publishInstance(Instance published) {
        publish(Json.of("service", service).with("instance", published.toJson()))
                .onDraining(() -> context.threads.complete(draining, null));
    }
}

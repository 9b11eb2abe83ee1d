package baton;

import java.time.Duration;

/** A counting semaphore. Each hold has one permit, unless it comes from {@link #permits}. */
public final class DistributedSemaphore extends Acquirable {
    DistributedSemaphore(Context context, Json request, HoldOptions options) {
        super(context, request, options);
    }

    @Override
    public DistributedSemaphore maxHold(Duration limit) {
        return new DistributedSemaphore(context, request, options.withMaxHold(limit));
    }

    @Override
    public DistributedSemaphore backgroundRelease() {
        return new DistributedSemaphore(context, request, options.withBackgroundRelease());
    }

    /** Returns a view that acquires several permits at once. More than the limit throws {@link ConflictException}. */
    public DistributedSemaphore permits(int permits) {
        return new DistributedSemaphore(
                context, request.copy().with("permits", Arguments.positive("permits", permits)), options);
    }

    /** Changes the total number of permits for all clients. Lowering it revokes no permit that is held. */
    public void setLimit(int limit) {
        context.transport.write(
                "/v1/semaphore/limit",
                Json.of("semaphore", request.text("semaphore")).with("limit", Arguments.positive("limit", limit)));
        // Otherwise the next acquisition would warn of a different limit.
        request = request.copy().with("limit", limit);
    }

    /**
     * Deletes the stored limit, which otherwise lasts forever. Returns whether there was one.
     *
     * @throws ConflictException while the semaphore has holders or waiters
     */
    public boolean delete() {
        return context.transport
                .write("/v1/semaphore/delete", HoldState.resourceOf(request))
                .flag("deleted");
    }
}

package baton;

/** A counting semaphore. Each hold has one permit, unless it comes from {@link #permits}. */
public final class DistributedSemaphore extends Acquirable {
    DistributedSemaphore(Context context, Json request) {
        super(context, request, true);
    }

    /** Returns a view that acquires several permits at once. More than the limit throws {@link ConflictException}. */
    public DistributedSemaphore permits(int permits) {
        return new DistributedSemaphore(
                context, request.copy().with("permits", Arguments.positive("permits", permits)));
    }

    /** Changes the total number of permits for all clients. Lowering it revokes no permit that is held. */
    public void setLimit(int limit) {
        context.transport.write(
                "/v1/semaphore/limit",
                Json.of("semaphore", request.text("semaphore")).with("limit", Arguments.positive("limit", limit)));
    }
}

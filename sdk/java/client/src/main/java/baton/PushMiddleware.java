package baton;

import java.util.Map;

/** Edits the headers of each job and follow-up that a client pushes. See {@link Client.Builder#pushMiddleware}. */
@FunctionalInterface
public interface PushMiddleware {
    /** Called in the pushing thread, with a mutable map. An exception aborts the push and reaches its caller. */
    void beforePush(String queue, Map<String, String> headers);
}

package baton;

import java.lang.System.Logger.Level;
import java.util.LinkedHashSet;
import java.util.SequencedSet;

/** Logs each of the server's warnings once. */
final class Warnings {
    private static final int REMEMBERED_MAX = 256;

    private final SequencedSet<String> recent = new LinkedHashSet<>();

    void log(HoldState hold, String text) {
        if (!text.isEmpty() && isNew(text)) {
            Threads.LOG.log(Level.WARNING, hold + ": " + text);
        }
    }

    private synchronized boolean isNew(String text) {
        boolean added = recent.add(text);
        if (recent.size() > REMEMBERED_MAX) {
            recent.removeFirst();
        }
        return added;
    }
}

package baton;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/** The holds that a client is releasing, in any of its sessions, by name. */
final class Releases {
    private final Map<String, Set<Hold>> byName = new HashMap<>();

    synchronized void add(Hold hold) {
        hold.names.forEach(
                name -> byName.computeIfAbsent(name, absent -> new HashSet<>()).add(hold));
    }

    synchronized void remove(Hold hold) {
        for (String name : hold.names) {
            byName.computeIfPresent(name, (same, holds) -> holds.remove(hold) && holds.isEmpty() ? null : holds);
        }
    }

    synchronized List<Hold> of(List<String> names) {
        List<Hold> found = new ArrayList<>();
        names.forEach(name -> found.addAll(byName.getOrDefault(name, Set.of())));
        return found;
    }
}

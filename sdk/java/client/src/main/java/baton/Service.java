package baton;

import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Consumer;

/** A service, whose instances register themselves so that clients can find them. */
public final class Service {
    private final Context context;
    private final String name;

    Service(Context context, String name) {
        this.context = context;
        this.name = name;
    }

    /** Registers an instance until the registration or the client is closed. */
    public Registration register(Instance instance) {
        Registration registration = new Registration(context, name);
        registration.update(instance);
        return registration;
    }

    /** Returns all instances, whatever their status, ordered by ID. */
    public List<Instance> find() {
        Json found = context.transport.read("/v1/service/find", Json.of("service", name));
        return found.list("instances", Json.class).stream().map(Instance::from).toList();
    }

    /** Follows the result of {@link #find}. */
    public Watch<List<Instance>> watch(Consumer<List<Instance>> listener) {
        Map<String, Instance> known = new TreeMap<>();
        return new Watch<>(
                context, "/v1/service/changes", Json.of("service", name), changes -> apply(changes, known), listener);
    }

    private static List<Instance> apply(Json changes, Map<String, Instance> known) {
        if (changes.flag("snapshot")) {
            known.clear();
        }
        changes.list("removed", String.class).forEach(known::remove);
        changes.list("instances", Json.class).stream().map(Instance::from).forEach(i -> known.put(i.id(), i));
        return List.copyOf(known.values());
    }
}

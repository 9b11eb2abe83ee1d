package baton;

/**
 * Selects the jobs to list or purge. Instances are immutable. A null or empty name throws
 * {@link InvalidException}, because it would select the whole queue.
 */
public final class JobFilter {
    private final String tenant;
    private final String set;

    private JobFilter(String tenant, String set) {
        this.tenant = tenant;
        this.set = set;
    }

    /** Returns a filter for the jobs of a tenant. */
    public static JobFilter ofTenant(String tenant) {
        return new JobFilter(checked("tenant", tenant), null);
    }

    /** Returns a filter for the parts and the waiting jobs of a set, such as that of a batch. */
    public static JobFilter ofSet(String set) {
        return new JobFilter(null, checked("set", set));
    }

    /** Returns a filter for the jobs that belong to both a tenant and a set. */
    public static JobFilter ofTenantAndSet(String tenant, String set) {
        return new JobFilter(checked("tenant", tenant), checked("set", set));
    }

    private static String checked(String field, String name) {
        if (name == null || name.isEmpty()) {
            throw new InvalidException(field + " must not be null or empty; omit the filter to select all jobs");
        }
        return name;
    }

    Json addTo(Json request) {
        return request.with("tenant", tenant).with("set", set);
    }
}

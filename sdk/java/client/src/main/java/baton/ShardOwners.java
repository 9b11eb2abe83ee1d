package baton;

import java.util.HashMap;
import java.util.Map;
import java.util.Optional;

/**
 * The owners of a group's shards at one moment.
 *
 * @param count number of shards, or 0 if the group has named shards or does not exist
 * @param byShard an entry for each shard with an owner
 */
public record ShardOwners(int count, Map<String, Owner> byShard) {
    static final ShardOwners NONE = new ShardOwners(0, Map.of());

    /**
     * The owner of a shard.
     *
     * @param shard name of the shard
     * @param worker ID of the worker
     * @param address address of the worker
     * @param token fencing token, which is higher for a later owner
     * @param releasing whether the worker has been asked to hand the shard off
     */
    public record Owner(String shard, String worker, String address, long token, boolean releasing) {
        static Owner from(Json found) {
            boolean releasing = found.has("state") && !found.text("state").equals("OWNED");
            return new Owner(
                    found.text("shard"),
                    found.text("worker"),
                    found.text("address"),
                    found.number("fencing_token"),
                    releasing);
        }
    }

    /** Returns the name of the shard of a key among {@code count} shards. The result is the same in every Baton SDK. */
    public static String shardOf(String key, int count) {
        Arguments.positive("count", count);
        // The jump consistent hash (Lamping and Veach) of the key's 64-bit FNV-1a hash.
        long state = 0xcbf29ce484222325L;
        for (byte each : Arguments.utf8(key)) {
            state = (state ^ (each & 0xff)) * 0x100000001b3L;
        }
        long shard = 0;
        long next = 0;
        while (next < count) {
            shard = next;
            state = state * 2862933555777941757L + 1;
            next = (long) ((shard + 1) * ((double) (1L << 31) / ((state >>> 33) + 1)));
        }
        return Long.toString(shard);
    }

    /** Returns the owner of a shard, if it has one. */
    public Optional<Owner> owner(String shard) {
        return Optional.ofNullable(byShard.get(shard));
    }

    /** Returns the owner of a key's shard, if it has one. */
    public Optional<Owner> ownerOf(String key) {
        if (count == 0) {
            throw new InvalidException("cannot map key \"" + key + "\": the group has named shards or does not exist");
        }
        return owner(shardOf(key, count));
    }

    ShardOwners apply(Json changes) {
        ShardOwners base = changes.flag("snapshot") ? NONE : this;
        Map<String, Owner> owners = new HashMap<>(base.byShard);
        changes.list("removed", String.class).forEach(owners::remove);
        changes.list("owners", Json.class).forEach(found -> owners.put(found.text("shard"), Owner.from(found)));
        int shards = changes.has("config") ? (int) changes.object("config").number("count") : base.count;
        return new ShardOwners(shards, Map.copyOf(owners));
    }
}

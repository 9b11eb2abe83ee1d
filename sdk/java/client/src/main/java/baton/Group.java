package baton;

import java.util.Map;
import java.util.TreeMap;

/** A named set of live members. */
public final class Group {
    private final Context context;
    private final String name;

    Group(Context context, String name) {
        this.context = context;
        this.name = name;
    }

    /** Joins the group and publishes a value, replacing any member with the same name. */
    public Membership join(String member, String value) {
        Membership membership = new Membership(context, "member \"" + member + "\" of group \"" + name + "\"");
        membership.publish(Json.of("group", name).with("member", member).with("value", value));
        return membership;
    }

    /** Returns the value of each member, ordered by name. */
    public Map<String, String> members() {
        Map<String, String> members = new TreeMap<>();
        for (Json found :
                context.transport.read("/v1/group/list", Json.of("group", name)).list("members", Json.class)) {
            members.put(found.text("member"), found.text("value"));
        }
        return members;
    }
}

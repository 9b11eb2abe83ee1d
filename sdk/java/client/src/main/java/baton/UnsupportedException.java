package baton;

/** The cluster runs a release that does not support the call. */
public final class UnsupportedException extends BatonException {
    private static final long serialVersionUID = 1L;

    UnsupportedException(String message, String reason) {
        super(message, reason);
    }

    static UnsupportedException lacking(String capability, String feature) {
        return new UnsupportedException(
                feature + " needs the capability " + capability + "; upgrade every member of the cluster", "");
    }
}

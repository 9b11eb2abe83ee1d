package baton;

/** The state of a client's session. */
public enum SessionState {
    /** The client has not opened a session yet. */
    IDLE,
    /** The session is being renewed in time. */
    CONNECTED,
    /** A renewal is overdue: half of the session's safe time has passed without one. The holds are still valid. */
    AT_RISK,
    /** The session has ended, and its holds are lost. The state lasts until a new session opens. */
    LOST,
    /** The client has been closed, and has stopped waiting for running work. */
    CLOSED,
    /** The deadline has passed, but not the {@linkplain Client.Builder#sessionGrace grace period}. */
    SUSPENDED
}

package baton;

/**
 * The end of one attempt of a call.
 *
 * @param position the transport's failover count when the attempt began
 * @param token the auth token, or null if the login failed
 * @param response null after a failure
 * @param error an IOException or a BatonException, or null after a success
 */
record Outcome(long position, String token, Json response, Exception error) {}

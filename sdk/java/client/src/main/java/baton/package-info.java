/**
 * Client for Baton: locks, elections, semaphores, job queues, service discovery and configuration. Start with
 * {@link baton.Client}.
 *
 * <p>All classes are thread-safe unless they say otherwise. Methods that wait for other clients throw
 * {@link java.lang.InterruptedException}. All other methods finish within the client's timeout even if the thread is
 * interrupted, and keep its interrupt status.
 */
package baton;

// Package baton is a client for Baton: distributed locks, elections, semaphores, job queues, rate limiters, service
// discovery and configuration.
//
// Create one [Client] per process with [New]. All of its holds share one session, which the client renews in the
// background. A hold ends when it is released or when the session expires, never because a connection closes.
//
// Every [Hold] has a fencing token and a context. If the hold is lost, the context is cancelled with a cause that
// matches [ErrLost], before another client can acquire the resource by outwaiting the session. Pass that context to the
// work that the hold protects.
//
// Calls fail over between endpoints and are retried until their context ends or [Options.Timeout] elapses. A retried
// write takes effect once. All types are safe for concurrent use.
package baton

//go:build !linux

package baton

// now reads Go's monotonic clock, which may stop while the machine is suspended.
func now() instant { return instant(uptime()) }

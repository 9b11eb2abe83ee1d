//go:build !linux

package baton

import "time"

var clockOrigin = time.Now()

// now reads Go's monotonic clock, which may stop while the machine is suspended.
func now() instant { return instant(time.Since(clockOrigin)) }

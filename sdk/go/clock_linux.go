package baton

import (
	"syscall"
	"unsafe"
)

// now reads CLOCK_BOOTTIME. Unlike Go's monotonic clock, it advances while the machine is suspended and the session
// expires on the server.
func now() instant {
	const clockBoottime = 7
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&ts)), 0)
	if errno != 0 {
		panic("baton: cannot read CLOCK_BOOTTIME: " + errno.Error())
	}
	return instant(ts.Nano())
}

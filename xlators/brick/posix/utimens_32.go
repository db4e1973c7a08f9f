//go:build 386 || arm || mips || mipsle

package posix

import "golang.org/x/sys/unix"

const sysUtimensat = unix.SYS_UTIMENSAT_TIME64

// User Mode Linux 6.1 keeps a fixed number of bytes of a process's vector registers (its XSAVE area). The host's kernel
// takes that area only whole. On processors with AMX it is longer, and the guest panics at its first process.
//
// This ptrace(2) completes the area with what the process has. No guest may use AMX, so that part never changes.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <errno.h>
#include <linux/ptrace.h>
#include <string.h>
#include <sys/types.h>
#include <sys/uio.h>

static long (*real)(int, pid_t, void *, void *);

__attribute__((constructor)) static void find_real(void) { real = dlsym(RTLD_NEXT, "ptrace"); }

long ptrace(int request, pid_t pid, void *set, void *data) {
	long result = real(request, pid, set, data);
	if (request != PTRACE_SETREGSET || set != (void *)NT_X86_XSTATE || result == 0 || errno != EFAULT)
		return result;

	static char area[1 << 16]; // the guest's kernel has small stacks, and one processor
	struct iovec *part = data, whole = {area, sizeof area};
	if (real(PTRACE_GETREGSET, pid, set, &whole) != 0 || part->iov_len > whole.iov_len)
		return -1;
	memcpy(area, part->iov_base, part->iov_len);
	return real(request, pid, set, &whole);
}

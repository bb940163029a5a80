// A library to preload into user-mode Linux 6.1, which otherwise panics on processors with AMX.
//
// That kernel has a buffer of a fixed size for the extended registers of a process. The host lets it read a part of these
// registers, but accepts only a write of all of them. This wrapper completes each write with the present values.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <elf.h>
#include <stddef.h>
#include <string.h>
#include <sys/uio.h>

#include <linux/ptrace.h>

typedef long (*ptrace_function)(int request, int pid, void *address, void *data);

static ptrace_function real_ptrace;

[[gnu::constructor]] static void find_real_ptrace() {
    real_ptrace = (ptrace_function)dlsym(RTLD_NEXT, "ptrace");
}

long ptrace(int request, int pid, void *address, void *data) {
    // The kernel's stacks are too small for this buffer, and only one of its threads traces processes.
    static char registers[64 << 10];
    if (request != PTRACE_SETREGSET || (long)address != NT_X86_XSTATE) {
        return real_ptrace(request, pid, address, data);
    }
    const struct iovec *part = data;
    struct iovec whole = {registers, sizeof registers};
    if (real_ptrace(PTRACE_GETREGSET, pid, address, &whole) < 0) {
        return -1;
    }
    memcpy(registers, part->iov_base, part->iov_len < whole.iov_len ? part->iov_len : whole.iov_len);
    return real_ptrace(request, pid, address, &whole);
}

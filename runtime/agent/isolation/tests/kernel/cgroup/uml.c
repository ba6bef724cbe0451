/* User-mode Linux saves the registers of its processes in a buffer for older processors. Newer ones
 * have more registers, and the host's kernel then refuses the buffer. This wrapper around ptrace
 * passes a buffer of the right size. */
#define _GNU_SOURCE
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { GET_REGISTERS = 0x4204, SET_REGISTERS = 0x4205, EXTENDED_STATE = 0x202 };

/* Where the state says which sets of registers it contains, and the sets that fit the buffer. */
enum { HEADER = 512, FITTING = 0x2ff };

static char state[65536] __attribute__((aligned(64)));
static size_t state_size;

static void learn_size(long pid) {
    struct iovec all = {state, sizeof state};
    if (!syscall(SYS_ptrace, GET_REGISTERS, pid, (void *)EXTENDED_STATE, &all)) {
        state_size = all.iov_len;
    }
}

long ptrace(int request, ...) {
    va_list arguments;
    va_start(arguments, request);
    long pid = va_arg(arguments, long);
    void *address = va_arg(arguments, void *);
    void *data = va_arg(arguments, void *);
    va_end(arguments);

    struct iovec whole;
    if (request == SET_REGISTERS && address == (void *)EXTENDED_STATE) {
        struct iovec *given = data;
        if (!state_size) {
            learn_size(pid);
        }
        if (state_size > given->iov_len) {
            memset(state, 0, state_size);
            memcpy(state, given->iov_base, given->iov_len);
            *(unsigned long *)(state + HEADER) &= FITTING;
            whole = (struct iovec){state, state_size};
            data = &whole;
        }
    }
    /* The system call returns what it reads through a pointer, the library's function directly. */
    long word;
    int reads = request >= 1 && request <= 3;
    long result = syscall(SYS_ptrace, (long)request, pid, address, reads ? (void *)&word : data);
    return result < 0 ? -1 : reads ? word : result;
}

// Preloaded into folded nodes, so that the instructions of their cores depend only on the requests,
// and not on the scheduler, the clock or random seeds. `lockstep.rs` is the other side.

#define _GNU_SOURCE
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#define MILLISECOND 1000000ull
#define SECOND (1000 * MILLISECOND)

// Far ahead of the kernel's clocks, or waits with an absolute deadline would return at once.
#define EPOCH (4000000000 * SECOND)

// Any other order is the simulated time since the epoch.
#define START_COUNT -1
#define WRITE_PROFILE -2

static _Atomic uint64_t now = EPOCH;

int clock_gettime(clockid_t clock, struct timespec *time) {
    uint64_t nanos = now;
    *time = (struct timespec){nanos / SECOND, nanos % SECOND};
    return 0;
}

// The connection on which a core gets its orders, or -1 on any other thread.
static int controller(void) {
    static _Thread_local int connection;
    if (connection != 0) return connection;
    char thread[16];
    prctl(PR_GET_NAME, thread);
    if (strcmp(thread, "core-0") != 0) return connection = -1;
    struct sockaddr_un address = {AF_UNIX};
    strncpy(address.sun_path, getenv("LOCKSTEP_SOCKET"), sizeof address.sun_path - 1);
    connection = socket(AF_UNIX, SOCK_STREAM, 0);
    if (connect(connection, &address, sizeof address) != 0) abort();
    return connection;
}

// The core sees events only when it has run out of work and is told to go on, so each batch takes
// the same passes. It answers each order with whether it has worked.
int epoll_wait(int epoll, struct epoll_event *events, int capacity, int timeout_ms) {
    int connection = controller();
    if (connection < 0) return epoll_pwait(epoll, events, capacity, timeout_ms, NULL);
    if (timeout_ms == 0) return 0;
    for (uint8_t has_worked = 1;; has_worked = 0) {
        int64_t order;
        if (write(connection, &has_worked, 1) != 1 || read(connection, &order, 8) != 8) _exit(1);
        if (order == START_COUNT) {
            CALLGRIND_START_INSTRUMENTATION;
            CALLGRIND_TOGGLE_COLLECT;
        } else if (order == WRITE_PROFILE) {
            CALLGRIND_DUMP_STATS;
        } else {
            int is_timer_due = (EPOCH + order) / MILLISECOND != now / MILLISECOND;
            now = EPOCH + order;
            int count = epoll_pwait(epoll, events, capacity, 0, NULL);
            if (count != 0 || is_timer_due) return count;
        }
    }
}

// An alarm would wake the core in real time.
int timerfd_settime(int timer, int flags, const struct itimerspec *next, struct itimerspec *last) {
    return 0;
}

// Each thread of a node gets the same sequence, from Knuth's MMIX generator.
ssize_t getrandom(void *buffer, size_t length, unsigned flags) {
    static _Thread_local uint64_t state;
    if (state == 0) state = atoi(getenv("LOCKSTEP_SEED"));
    for (size_t at = 0; at < length; at++) {
        state = state * 6364136223846793005u + 1442695040888963407u;
        ((uint8_t *)buffer)[at] = state >> 56;
    }
    return length;
}

// Preloaded into a folded node under Callgrind, so that the instructions of its core depend only on
// the requests, and not on the scheduler, the clock or random seeds.

#define _GNU_SOURCE
#include <stdint.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <time.h>
#include <valgrind/callgrind.h>

#define SECOND 1000000000ull

// Simulated time from one wake-up of the core to the next.
#define STEP_NANOS 100000

// After this much real time without an event, the node may be waiting for a timer, so it gets one.
#define STALL_MS 1000

// Far ahead of the kernel's clocks, or waits with an absolute deadline would return at once.
static _Atomic uint64_t now = 4000000000 * SECOND;

static int is_counting;

int clock_gettime(clockid_t clock, struct timespec *time) {
    uint64_t nanos = now;
    *time = (struct timespec){nanos / SECOND, nanos % SECOND};
    return 0;
}

// The core sees events only after it has run out of work, so each batch takes the same passes.
int epoll_wait(int epoll, struct epoll_event *events, int capacity, int timeout_ms) {
    if (timeout_ms == 0) return 0;
    int count = epoll_pwait(epoll, events, capacity, STALL_MS, NULL);
    now += count == 0 && timeout_ms > 0 ? timeout_ms * (SECOND / 1000) : STEP_NANOS;
    return count;
}

// An alarm would wake the core in real time.
int timerfd_settime(int timer, int flags, const struct itimerspec *next, struct itimerspec *last) {
    return 0;
}

// Each thread gets the same sequence, from Knuth's MMIX generator.
ssize_t getrandom(void *buffer, size_t length, unsigned flags) {
    static _Thread_local uint64_t state;
    for (size_t at = 0; at < length; at++) {
        state = state * 6364136223846793005u + 1442695040888963407u;
        ((uint8_t *)buffer)[at] = state >> 56;
    }
    return length;
}

// A lone PING starts the count for the thread that receives it, and the next writes the profile.
ssize_t recv(int socket, void *buffer, size_t capacity, int flags) {
    static const char ping[] = "*1\r\n$4\r\nPING\r\n";
    ssize_t length = recvfrom(socket, buffer, capacity, flags, NULL, NULL);
    if (length != sizeof ping - 1 || memcmp(buffer, ping, length) != 0) return length;
    if (is_counting) {
        CALLGRIND_DUMP_STATS;
    } else {
        is_counting = 1;
        CALLGRIND_START_INSTRUMENTATION;
        CALLGRIND_TOGGLE_COLLECT;
    }
    return length;
}

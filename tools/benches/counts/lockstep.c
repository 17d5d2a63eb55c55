// Preloaded into the nodes that instructions.py runs under callgrind. The first SIGURG stops the clocks and starts the count.
// From then on no timer fires, so a node works only for its requests. Each further SIGURG dumps the count.
// SIGWINCH moves the clocks forward by a quarter of a second, so that the next request finds periodic work due.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <linux/futex.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

static atomic_bool is_frozen;
static struct timespec frozen[CLOCK_BOOTTIME + 1];

// Held for reading by each event loop that is awake.
static pthread_rwlock_t awake = PTHREAD_RWLOCK_INITIALIZER;
static _Thread_local int holds_awake;

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (is_frozen && clock >= 0 && clock <= CLOCK_BOOTTIME) {
        *time = frozen[clock];
        return 0;
    }
    return syscall(SYS_clock_gettime, clock, time);
}

// Rust's threads wait with a timeout through this function.
long syscall(long number, ...) {
    static long (*real)(long, ...);
    if (!real) real = dlsym(RTLD_NEXT, "syscall");
    long words[6];
    va_list list;
    va_start(list, number);
    for (int at = 0; at < 6; at++) words[at] = va_arg(list, long);
    va_end(list);
    if (is_frozen && number == SYS_futex && (words[1] & FUTEX_CMD_MASK) == FUTEX_WAIT_BITSET) words[3] = 0;
    return real(number, words[0], words[1], words[2], words[3], words[4], words[5]);
}

// Hides the interruptions by SIGSTOP.
int epoll_wait(int epoll, struct epoll_event *events, int most, int timeout) {
    int count;
    if (timeout != 0 && holds_awake) holds_awake = pthread_rwlock_unlock(&awake);
    do count = epoll_pwait(epoll, events, most, is_frozen && timeout != 0 ? -1 : timeout, NULL);
    while (count < 0 && errno == EINTR);
    if (is_frozen && !holds_awake) holds_awake = !pthread_rwlock_rdlock(&awake);
    return count;
}

// Like a real disk, takes longer than the turn that has asked for the sync.
int fdatasync(int file) {
    pthread_rwlock_wrlock(&awake);
    pthread_rwlock_unlock(&awake);
    return syscall(SYS_fdatasync, file);
}

static void advance_clocks(void) {
    for (clockid_t clock = 0; clock <= CLOCK_BOOTTIME; clock++) {
        long nanoseconds = frozen[clock].tv_nsec + 250000000;
        frozen[clock] = (struct timespec){frozen[clock].tv_sec + nanoseconds / 1000000000, nanoseconds % 1000000000};
    }
}

// A thread, since callgrind crashes if it is started in a signal handler.
static void *control(void *signals) {
    int number;
    sigwait(signals, &number);
    for (clockid_t clock = 0; clock <= CLOCK_BOOTTIME; clock++) clock_gettime(clock, &frozen[clock]);
    is_frozen = 1;
    CALLGRIND_START_INSTRUMENTATION;
    while (sigwait(signals, &number) == 0) {
        if (number == SIGURG) CALLGRIND_DUMP_STATS;
        else advance_clocks();
    }
    return NULL;
}

__attribute__((constructor)) static void install(void) {
    static sigset_t signals;
    pthread_t thread;
    if (!RUNNING_ON_VALGRIND) return; // valgrind's launcher
    sigaddset(&signals, SIGURG);
    sigaddset(&signals, SIGWINCH);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    pthread_create(&thread, NULL, control, &signals);
}

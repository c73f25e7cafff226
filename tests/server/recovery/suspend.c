// Makes SIGSTOP look like a suspend: once the file MARK exists, CLOCK_MONOTONIC lacks three seconds.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    bool is_hidden = clock == CLOCK_MONOTONIC && access(MARK, F_OK) == 0;
    int result = syscall(SYS_clock_gettime, clock, time);
    time->tv_sec -= 3 * is_hidden;
    return result;
}

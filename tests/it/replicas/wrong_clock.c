// Preloaded into a server: its wall clock is a year ahead while the file that WRONG_CLOCK names exists.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) {
        real = dlsym(RTLD_NEXT, "clock_gettime");
    }
    int result = real(clock, time), error = errno;
    const char *file = clock == CLOCK_REALTIME ? getenv("WRONG_CLOCK") : NULL;
    if (result == 0 && file && access(file, F_OK) == 0) {
        time->tv_sec += 365 * 24 * 3600;
    }
    errno = error;
    return result;
}

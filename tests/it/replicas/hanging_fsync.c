/* Preloaded into a server. An fsync waits while a directory above its file has an entry named HANG. */
#define _GNU_SOURCE
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void wait_for_disk(int descriptor) {
    char link[64], path[PATH_MAX] = "", marker[PATH_MAX + 8];
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    if (readlink(link, path, sizeof path - 1) < 0) return;
    for (char *slash; (slash = strrchr(path, '/')); *slash = 0) {
        snprintf(marker, sizeof marker, "%s/HANG", path);
        while (access(marker, F_OK) == 0) usleep(20000);
    }
}

int fsync(int descriptor) {
    wait_for_disk(descriptor);
    return syscall(SYS_fsync, descriptor);
}

int fdatasync(int descriptor) {
    wait_for_disk(descriptor);
    return syscall(SYS_fdatasync, descriptor);
}

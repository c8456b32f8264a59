/* Preloaded into QEMU, this makes the flush of a file in a directory NAME wait for as long as the file MARKERS/NAME exists.
 * It appends a byte to that file when it begins to wait.
 * cc -shared -fPIC -DMARKERS='"/path"' -o slow_flush.so slow_flush.c */
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd) {
    char link[32], file[PATH_MAX] = "", marker[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, file, sizeof file - 1) < 0)
        return -1;
    snprintf(marker, sizeof marker, "%s/%s", MARKERS, basename(dirname(file)));
    int notice = open(marker, O_WRONLY | O_APPEND | O_CLOEXEC);
    if (notice >= 0) {
        if (write(notice, "w", 1) != 1)
            return -1;
        close(notice);
    }
    while (access(marker, F_OK) == 0)
        usleep(50000);
    return (int)syscall(SYS_fdatasync, fd);
}

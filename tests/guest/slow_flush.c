/* Preloaded into QEMU, this makes each flush wait for as long as the file MARKER exists.
 * cc -shared -fPIC -DMARKER='"/path"' -o slow_flush.so slow_flush.c */
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int fd) {
    while (access(MARKER, F_OK) == 0)
        usleep(50000);
    return (int)syscall(SYS_fdatasync, fd);
}

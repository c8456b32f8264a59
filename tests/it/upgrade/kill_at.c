// A preloaded library that kills its process just before the Nth call that changes a file, where N is $KILL_AT.
// Of SQLite's many page writes every eighth counts.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/types.h>

static atomic_long calls, pages;

static void count(void) {
    const char *at = getenv("KILL_AT");
    if (at && atomic_fetch_add(&calls, 1) + 1 == atol(at))
        raise(SIGKILL);
}

#define WRAP(result, name, counts, parameters, ...)                                                                    \
    result name parameters {                                                                                           \
        if (counts)                                                                                                    \
            count();                                                                                                   \
        return ((result(*) parameters)dlsym(RTLD_NEXT, #name))(__VA_ARGS__);                                           \
    }

WRAP(int, rename, 1, (const char *from, const char *to), from, to)
WRAP(int, unlink, 1, (const char *path), path)
WRAP(int, unlinkat, 1, (int dir, const char *path, int flags), dir, path, flags)
WRAP(int, mkdir, 1, (const char *path, mode_t mode), path, mode)
WRAP(int, fchmod, 1, (int file, mode_t mode), file, mode)
WRAP(int, fsync, 1, (int file), file)
WRAP(int, fdatasync, 1, (int file), file)
WRAP(int, ftruncate64, 1, (int file, off64_t size), file, size)
WRAP(ssize_t, pwrite64, atomic_fetch_add(&pages, 1) % 8 == 0, (int file, const void *data, size_t size, off64_t at),
     file, data, size, at)

/* A library to preload into both ends of a TLS connection. GnuTLS decides on a new key shortly before each multiple of
 * 2^24 records. This skips most record numbers, so that such a point comes after a few hundred records. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <endian.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/types.h>

#define PERIOD (1 << 24)
#define SKIP_FROM 500
#define SKIP_TO (PERIOD - 8)

enum direction { WRITE, READ };

int gnutls_record_get_state(void *session, unsigned read, void *mac_key, void *iv, void *key, void *number);
int gnutls_record_set_state(void *session, unsigned read, const void *number);

static void skip(void *session, enum direction direction)
{
    uint64_t number;
    if (gnutls_record_get_state(session, direction, NULL, NULL, NULL, &number) || be64toh(number) % PERIOD != SKIP_FROM)
        return;
    number = htobe64(be64toh(number) - SKIP_FROM + SKIP_TO);
    if (!gnutls_record_set_state(session, direction, &number))
        fprintf(stderr, "rekey point in %s\n", direction == READ ? "recv" : "send");
}

ssize_t gnutls_record_send(void *session, const void *data, size_t size)
{
    ssize_t (*next)(void *, const void *, size_t) = dlsym(RTLD_NEXT, __func__);
    skip(session, WRITE);
    return next(session, data, size);
}

ssize_t gnutls_record_recv(void *session, void *data, size_t size)
{
    ssize_t (*next)(void *, void *, size_t) = dlsym(RTLD_NEXT, __func__);
    skip(session, READ);
    return next(session, data, size);
}

// Preloaded into a broker under test. See preload.rs.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int gated(const char *function, int descriptor) {
    const char *gate = getenv("FSYNC_GATE");
    while (gate && access(gate, F_OK) == 0) {
        usleep(20000);
    }
    int (*real)(int) = dlsym(RTLD_NEXT, function);
    return real(descriptor);
}

int fsync(int descriptor) { return gated("fsync", descriptor); }

int fdatasync(int descriptor) { return gated("fdatasync", descriptor); }

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **list) {
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!name || strcmp(name, "headless.test") != 0) {
        return real(name, service, hints, list);
    }
    const char *addresses[] = {"127.0.0.1", "127.0.0.2", "127.0.0.3"};
    for (int at = 0; at < 3; at++) {
        int error = real(addresses[at], service, hints, list);
        if (error) {
            return error;
        }
        while (*list) {
            list = &(*list)->ai_next;
        }
    }
    return 0;
}

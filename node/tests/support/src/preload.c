// Preloaded into a broker under test. See preload.rs.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static int is_metadata(int descriptor) {
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    return readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/__cluster_metadata-0");
}

// Waits while the file FSYNC_GATE exists. A gate with any content lets the metadata log pass.
static int gated(const char *function, int descriptor) {
    const char *gate = getenv("FSYNC_GATE"), *delay = getenv("FSYNC_DELAY_MS");
    for (struct stat found; gate && stat(gate, &found) == 0 && !(found.st_size > 0 && is_metadata(descriptor));) {
        usleep(20000);
    }
    if (delay) {
        usleep(1000 * atoi(delay));
    }
    int (*real)(int) = dlsym(RTLD_NEXT, function);
    return real(descriptor);
}

int fsync(int descriptor) { return gated("fsync", descriptor); }

int fdatasync(int descriptor) { return gated("fdatasync", descriptor); }

// Adds the seconds in the file CLOCK_OFFSET to the wall clock. The other clocks stay right.
int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*_Atomic real)(clockid_t, struct timespec *);
    if (!real) {
        real = dlsym(RTLD_NEXT, "clock_gettime");
    }
    int result = real(clock, time);
    const char *path = result == 0 && clock == CLOCK_REALTIME ? getenv("CLOCK_OFFSET") : NULL;
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file >= 0) {
        char seconds[24] = {0};
        if (read(file, seconds, sizeof seconds - 1) > 0) {
            time->tv_sec += atoll(seconds);
        }
        close(file);
    }
    return result;
}

// Finds the line `NAME CANONICAL_NAME DELAY_MS ADDRESS...`.
static int find(const char *name, char *line, int size) {
    if (strcmp(name, "headless.test") == 0) {
        return snprintf(line, size, "%s %s 0 127.0.0.1 127.0.0.2 127.0.0.3", name, name);
    }
    const char *path = getenv("NAME_TABLE");
    FILE *table = path ? fopen(path, "re") : NULL;
    int is_found = 0;
    while (table && !is_found && fgets(line, size, table)) {
        is_found = strncmp(line, name, strlen(name)) == 0 && line[strlen(name)] == ' ';
    }
    if (table) {
        fclose(table);
    }
    return is_found;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **list) {
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) = dlsym(RTLD_NEXT, "getaddrinfo");
    char line[1024], *rest = line;
    if (!name || !find(name, line, sizeof line)) {
        return name && strstr(name, ".test") ? EAI_NONAME : real(name, service, hints, list);
    }
    strsep(&rest, " ");
    const char *canonical = strsep(&rest, " ");
    usleep(1000 * atoi(strsep(&rest, " ")));
    for (const char *address; (address = strsep(&rest, " \n")) && *address;) {
        int error = real(address, service, hints, list);
        if (error) {
            return error;
        }
        if ((*list)->ai_canonname) {
            free((*list)->ai_canonname);
            (*list)->ai_canonname = strdup(canonical);
        }
        while (*list) {
            list = &(*list)->ai_next;
        }
    }
    return 0;
}

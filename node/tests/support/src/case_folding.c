// Preloaded into a broker under test. Below CASE_FOLDED_DIR, names keep their case and lookups ignore it, as on macOS.
// See preload.rs.
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define REAL(function) ((__typeof__(&function))dlsym(RTLD_NEXT, #function))
#define FOLDED(path) fold(path, (char[PATH_MAX]){0})

// Gives each component of the path the spelling of the entry that it matches, if there is one.
static const char *fold(const char *path, char *folded) {
    const char *root = getenv("CASE_FOLDED_DIR");
    if (!root || !path || strncmp(path, root, strlen(root)) != 0 || strlen(path) >= PATH_MAX) {
        return path;
    }
    int saved = errno;
    strcpy(folded, path);
    for (char *slash = folded + strlen(root); *slash == '/';) {
        char *name = slash + 1;
        size_t length = strcspn(name, "/");
        *slash = 0;
        DIR *parent = REAL(opendir)(folded);
        *slash = '/';
        for (struct dirent *entry; parent && (entry = readdir(parent));) {
            if (strlen(entry->d_name) == length && strncasecmp(entry->d_name, name, length) == 0) {
                memcpy(name, entry->d_name, length);
            }
        }
        if (parent) {
            closedir(parent);
        }
        slash = name + length;
    }
    errno = saved;
    return folded;
}

// The functions to which Rust's standard library passes a whole path.

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    return REAL(open64)(FOLDED(path), flags, mode);
}

int openat64(int at, const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT ? va_arg(rest, mode_t) : 0;
    va_end(rest);
    return REAL(openat64)(at, FOLDED(path), flags, mode);
}

int openat(int at, const char *path, int flags, ...) __attribute__((alias("openat64")));

DIR *opendir(const char *path) { return REAL(opendir)(FOLDED(path)); }

int mkdir(const char *path, mode_t mode) { return REAL(mkdir)(FOLDED(path), mode); }

int rmdir(const char *path) { return REAL(rmdir)(FOLDED(path)); }

int unlink(const char *path) { return REAL(unlink)(FOLDED(path)); }

int unlinkat(int at, const char *path, int flags) { return REAL(unlinkat)(at, FOLDED(path), flags); }

int rename(const char *from, const char *to) { return REAL(rename)(FOLDED(from), FOLDED(to)); }

int statx(int at, const char *path, int flags, unsigned mask, struct statx *found) {
    return REAL(statx)(at, FOLDED(path), flags, mask, found);
}

int stat64(const char *path, struct stat64 *found) { return REAL(stat64)(FOLDED(path), found); }

int lstat64(const char *path, struct stat64 *found) { return REAL(lstat64)(FOLDED(path), found); }

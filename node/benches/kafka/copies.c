/* Preloaded into a broker, so that a tracer can sum the bytes that it copies.
 * A probe on memcpy itself would also stop at every moved struct, and change how the broker batches its work. */
#include <stddef.h>

/* glibc's fortified entry point leads to its own memmove without a lookup. */
void *__memmove_chk(void *to, const void *from, size_t bytes, size_t room);

__attribute__((noinline)) void large_copy(size_t bytes) { __asm__ volatile("" : : "r"(bytes)); }

void *memmove(void *to, const void *from, size_t bytes) {
    if (bytes >= 1024) large_copy(bytes);
    return __memmove_chk(to, from, bytes, bytes);
}

void *memcpy(void *to, const void *from, size_t bytes) { return memmove(to, from, bytes); }

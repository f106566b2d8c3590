// A simulated network volume: a file in memory, served through FUSE with the limits of a cloud's block storage.
//
// Arguments: MOUNTPOINT STATE BYTES BYTES_PER_SECOND OPERATIONS_PER_SECOND LATENCY_SECONDS. The mount point is a file,
// meant for a loop device with direct I/O. STATE is a file that holds a `struct state`, shared with the harness.
//
// Reads and writes wait in one queue, in the order of their arrival. A write is durable when it completes, so a flush
// costs nothing.
#define FUSE_USE_VERSION 312

#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <fuse.h>
#include <math.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>

// A longer request counts as several operations.
#define OPERATION_BYTES (256 << 10)
// Unused capacity can be spent for this long.
#define BURST_SECONDS 0.05
#define QUEUE_DEPTH 32
// One thread for each request in the queue, and one to receive the next.
#define THREADS "max_threads=33,max_idle_threads=33"

enum mode { UNLIMITED, LIMITED, FAILING_WRITES };

struct state {
    _Atomic uint64_t mode, operations, bytes_written;
};

struct limit {
    double per_second, busy_until;
};

static struct state *state;
static char *contents;
static off_t capacity;
static double latency;
static struct limit byte_limit, operation_limit;
static pthread_mutex_t limits_lock = PTHREAD_MUTEX_INITIALIZER;

// Returns the time at which the limit has let `amount` more through.
static double reserve(struct limit *limit, double amount, double now) {
    limit->busy_until = fmax(limit->busy_until, now - BURST_SECONDS) + amount / limit->per_second;
    return fmax(limit->busy_until, now);
}

static void wait_in_queue(size_t bytes) {
    if (state->mode == UNLIMITED) return;
    size_t operations = (bytes + OPERATION_BYTES - 1) / OPERATION_BYTES;
    struct timespec clock;
    clock_gettime(CLOCK_MONOTONIC, &clock);
    double now = clock.tv_sec + clock.tv_nsec / 1e9;

    pthread_mutex_lock(&limits_lock);
    double due = fmax(reserve(&byte_limit, bytes, now), reserve(&operation_limit, operations, now)) + latency;
    pthread_mutex_unlock(&limits_lock);

    struct timespec deadline = {.tv_sec = due, .tv_nsec = (due - floor(due)) * 1e9};
    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &deadline, NULL) == EINTR) {}
    state->operations += operations;
}

static int volume_read(const char *path, char *buffer, size_t bytes, off_t offset, struct fuse_file_info *file) {
    if (offset + (off_t)bytes > capacity) return -EINVAL;
    wait_in_queue(bytes);
    memcpy(buffer, contents + offset, bytes);
    return bytes;
}

static int volume_write(const char *path, const char *buffer, size_t bytes, off_t offset, struct fuse_file_info *file) {
    if (offset + (off_t)bytes > capacity) return -ENOSPC;
    wait_in_queue(bytes);
    // Checked after the wait, so that a failure also takes the writes that are in flight.
    if (state->mode == FAILING_WRITES) return -EIO;
    memcpy(contents + offset, buffer, bytes);
    state->bytes_written += bytes;
    return bytes;
}

static int volume_getattr(const char *path, struct stat *attributes, struct fuse_file_info *file) {
    *attributes = (struct stat){.st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = capacity};
    return 0;
}

static void *volume_init(struct fuse_conn_info *connection, struct fuse_config *config) {
    connection->max_background = QUEUE_DEPTH;
    connection->congestion_threshold = QUEUE_DEPTH;
    config->attr_timeout = 24 * 3600;
    return NULL;
}

int main(int argc, char **argv) {
    if (argc != 7) errx(2, "arguments: MOUNTPOINT STATE BYTES BYTES_PER_SECOND OPERATIONS_PER_SECOND LATENCY_SECONDS");
    capacity = atoll(argv[3]);
    byte_limit.per_second = atof(argv[4]);
    operation_limit.per_second = atof(argv[5]);
    latency = atof(argv[6]);

    state = mmap(NULL, sizeof *state, PROT_READ | PROT_WRITE, MAP_SHARED, open(argv[2], O_RDWR), 0);
    if (state == MAP_FAILED) err(1, "map %s", argv[2]);
    contents = mmap(NULL, capacity, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (contents == MAP_FAILED) err(1, "map %s bytes", argv[3]);
    madvise(contents, capacity, MADV_HUGEPAGE);

    struct fuse_operations callbacks = {
        .init = volume_init, .getattr = volume_getattr, .read = volume_read, .write = volume_write};
    char *arguments[] = {argv[0], "-f", "-o", THREADS, argv[1]};
    return fuse_main(sizeof arguments / sizeof *arguments, arguments, &callbacks, NULL);
}

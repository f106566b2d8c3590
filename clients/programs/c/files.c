// The least that Kafka's layout costs the file system: files FOLDER COUNT create|append|sync
//
// `create` makes COUNT folders with partition.metadata and a segment of one small batch. `append` adds a batch to each
// segment. Neither syncs; `sync` does that once, for the whole file system.

#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { METADATA_BYTES = 43, BATCH_BYTES = 170 };

static void append(int index, const char *name, size_t bytes) {
    static const char content[BATCH_BYTES];
    char path[64];
    snprintf(path, sizeof path, "t-%d/%s", index, name);
    int file = open(path, O_WRONLY | O_CREAT | O_APPEND, 0666);
    if (file < 0 || write(file, content, bytes) < 0 || close(file))
        err(1, "write %s", path);
}

int main(int argc, char **argv) {
    if (argc != 4)
        errx(2, "usage: files FOLDER COUNT create|append|sync");
    if (chdir(argv[1]))
        err(1, "enter %s", argv[1]);
    if (!strcmp(argv[3], "sync"))
        return syncfs(open(".", O_RDONLY)) != 0;
    for (int index = 0, count = atoi(argv[2]); index < count; index++) {
        if (!strcmp(argv[3], "create")) {
            char folder[16];
            snprintf(folder, sizeof folder, "t-%d", index);
            if (mkdir(folder, 0777))
                err(1, "create %s", folder);
            append(index, "partition.metadata", METADATA_BYTES);
        }
        append(index, "00000000000000000000.log", BATCH_BYTES);
    }
    return 0;
}

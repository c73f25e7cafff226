// Preloaded into a server. Each sync first waits for the milliseconds in the file that SYNC_DELAY_FILE names.
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sync_slowly(long call, int descriptor) {
    FILE *file = fopen(getenv("SYNC_DELAY_FILE"), "r");
    unsigned delay_ms;
    if (file) {
        if (fscanf(file, "%u", &delay_ms) == 1) usleep(delay_ms * 1000);
        fclose(file);
    }
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return sync_slowly(SYS_fsync, descriptor); }
int fdatasync(int descriptor) { return sync_slowly(SYS_fdatasync, descriptor); }

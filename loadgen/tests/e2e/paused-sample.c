// Preloaded into loadgen, this holds up each stall detector once while it reads the kernel's counters.
// A pause of the machine that begins at that moment looks the same to the detector.

#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const time_t AFTER_S = 3;
static const useconds_t PAUSE_US = 700000;

static thread_local time_t first_read_s;
static thread_local bool has_paused;

ssize_t pread64(int file, void *buffer, size_t length, off64_t offset) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  if (first_read_s == 0) {
    first_read_s = now.tv_sec;
  }
  if (!has_paused && now.tv_sec >= first_read_s + AFTER_S) {
    has_paused = true;
    usleep(PAUSE_US);
  }
  return syscall(SYS_pread64, file, buffer, length, offset);
}

// Preloaded into a server: 16 threads of its own spin for the first tenth of every second, like a
// garbage collector.
#include <pthread.h>
#include <time.h>

static void *collect(void *unused) {
  for (;;) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    if (now.tv_nsec >= 100000000) {
      struct timespec next = {.tv_sec = now.tv_sec + 1};
      clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &next, nullptr);
    }
  }
  return unused;
}

[[gnu::constructor]] static void start_collectors() {
  for (int count = 0; count < 16; count++) {
    pthread_t thread;
    pthread_create(&thread, nullptr, collect, nullptr);
  }
}

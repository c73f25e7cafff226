// Preloaded into namesrv: its cores sleep for the first SLEEP_US microseconds of every PERIOD_US.
// Both are macros. A sleep costs no CPU time, so only latencies show it.
#define _GNU_SOURCE
#include <ctype.h>
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

static thread_local timer_t timer;

struct start {
  void *(*run)(void *);
  void *argument;
};

static struct timespec from_us(long long us) {
  return (struct timespec){.tv_sec = us / 1000000, .tv_nsec = us % 1000000 * 1000};
}

static long long period_start_us() {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (now.tv_sec * 1000000LL + now.tv_nsec / 1000) / PERIOD_US * PERIOD_US;
}

static void sleep_if_core(int) {
  int saved_errno = errno;
  char name[16] = "";
  prctl(PR_GET_NAME, name);
  if (strncmp(name, "namesrv-", 8) == 0 && isdigit(name[8])) {
    struct timespec end = from_us(period_start_us() + SLEEP_US);
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, nullptr);
  } else {
    timer_delete(timer);
  }
  errno = saved_errno;
}

// Gives every new thread a timer. A thread has its name when the timer first fires.
static void *run_with_timer(void *boxed) {
  struct start start = *(struct start *)boxed;
  free(boxed);
  struct sigaction action = {.sa_handler = sleep_if_core, .sa_flags = SA_RESTART};
  sigaction(SIGRTMAX, &action, nullptr);
  prctl(PR_SET_TIMERSLACK, 1);
  struct sigevent event = {.sigev_notify = SIGEV_THREAD_ID, .sigev_signo = SIGRTMAX};
  event._sigev_un._tid = gettid();
  timer_create(CLOCK_MONOTONIC, &event, &timer);
  long long first_us = period_start_us() + (500000 / PERIOD_US + 1) * PERIOD_US;
  struct itimerspec times = {.it_interval = from_us(PERIOD_US), .it_value = from_us(first_us)};
  timer_settime(timer, TIMER_ABSTIME, &times, nullptr);
  return start.run(start.argument);
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *argument) {
  typeof(pthread_create) *create = dlsym(RTLD_NEXT, "pthread_create");
  struct start *start = malloc(sizeof *start);
  *start = (struct start){run, argument};
  return create(thread, attributes, run_with_timer, start);
}

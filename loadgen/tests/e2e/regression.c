// Preloaded into namesrv: a regression of a known size. Before each response of
// the KINDS, the thread burns PERCENT of the CPU time that it has used since its last response. Before one in ONE_IN
// of them, it also sleeps for SLEEP_US and spins for SPIN_US. All are macros. The other server gets KINDS=0, so both
// pay for the bookkeeping.
// With io_uring, only single responses are affected, because batches are sent through the ring.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { READ = 1, LIST = 2, REPEAT = 4, CHANGE = 8, PARTIAL = 16, MEMBERS = 32, ALL = 63, LARGE = 64 };

static long long cpu_ns() {
  struct timespec now;
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
  return now.tv_sec * 1000000000LL + now.tv_nsec;
}

// Searches the header and the start of the body.
static int contains(const struct iovec *parts, size_t count, const char *text) {
  for (size_t at = 0; at < count && at < 2; at++) {
    size_t length = parts[at].iov_len < 256 ? parts[at].iov_len : 256;
    if (memmem(parts[at].iov_base, length, text, strlen(text))) return 1;
  }
  return 0;
}

static int kind_of(const struct iovec *parts, size_t count) {
  static _Atomic int masters_in_a_row;
  static _Atomic bool was_partial;
  bool follows_partial = was_partial;
  was_partial = contains(parts, count, "\"partial\"");
  if (was_partial) return PARTIAL;
  if (contains(parts, count, "brokerDatas") || contains(parts, count, "\"code\":17")) return READ;
  if (contains(parts, count, "brokerAddrTable")) return LIST;
  if (contains(parts, count, "\"opaque\":2147483647")) return LARGE;
  // Between partial lists, brokers leave and return.
  if (follows_partial) return MEMBERS;
  // Masters and slaves repeat their registrations alternately, but only masters change topics.
  masters_in_a_row = contains(parts, count, "masterAddr") ? 0 : masters_in_a_row + 1;
  return masters_in_a_row > 2 ? CHANGE : REPEAT;
}

static void regress(const struct iovec *parts, size_t count) {
  static thread_local long long last, owed;
  // Otherwise the compiler would remove the bookkeeping for KINDS=0.
  static volatile int kinds = KINDS;
  bool is_affected = kind_of(parts, count) & kinds, is_chosen = rand() % ONE_IN == 0;
  long long start = cpu_ns(), now = start;
  if (is_affected) {
    owed += (start - last) * PERCENT / 100 + is_chosen * SPIN_US * 1000LL;
    while (now - start < owed) now = cpu_ns();
    owed -= now - start;
    if (SLEEP_US && is_chosen) usleep(SLEEP_US);
  }
  last = now;
}

ssize_t send(int fd, const void *bytes, size_t length, int flags) {
  static thread_local typeof(send) *next;
  if (!next) next = dlsym(RTLD_NEXT, "send");
  regress(&(struct iovec){(void *)bytes, length}, 1);
  return next(fd, bytes, length, flags);
}

ssize_t sendmsg(int fd, const struct msghdr *message, int flags) {
  static thread_local typeof(sendmsg) *next;
  if (!next) next = dlsym(RTLD_NEXT, "sendmsg");
  regress(message->msg_iov, message->msg_iovlen);
  return next(fd, message, flags);
}

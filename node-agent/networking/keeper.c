// Holds copies of the agent's sockets, so that they stay open if the agent crashes. See keeper.ts.
//
//     keeper SECONDS
//
// A copy has the same descriptor number as in the agent. The program ends SECONDS after the agent.
#define _GNU_SOURCE
#include <errno.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

// The descriptors at the start: a socket to the agent, a file with one name for each descriptor number, and a pidfd.
enum { REQUESTS, NAMES, AGENT };

// An empty name closes the copy. The answer is one byte: 0, or an errno.
struct request {
  int32_t fd;
  char name[64];
};

static int apply(const struct request *request) {
  if (request->name[0] == 0) {
    close(request->fd);
  } else {
    int copy = syscall(SYS_pidfd_getfd, AGENT, request->fd, 0);
    if (copy < 0 || dup2(copy, request->fd) < 0) return errno;
    if (copy != request->fd) close(copy);
  }
  return pwrite(NAMES, request->name, sizeof request->name, request->fd * sizeof request->name) < 0 ? errno : 0;
}

int main(int argc, char **argv) {
  if (argc != 2) return 2;
  struct request request;
  while (recv(REQUESTS, &request, sizeof request, MSG_WAITALL) == sizeof request) {
    uint8_t result = apply(&request);
    send(REQUESTS, &result, 1, MSG_NOSIGNAL);
  }
  sleep(atoi(argv[1]));
  return 0;
}

// Holds copies of the agent's DNS sockets, and runs a stand-in while queries wait for the agent. See keeper.ts and dns-stand-in.ts.
//
//     keeper RUN_DIR PROGRAM ARGUMENT...
//
// A copy has the same descriptor number as in the agent. An agent that stops passes its sockets as the descriptors from 3 on instead.
// The program runs until the next agent kills it.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

// The descriptors at the start: a socket to the agent, a file with one name for each descriptor number, and a pidfd.
enum { REQUESTS, NAMES, AGENT, FIRST_INHERITED };

// The keeper sends the byte PING. An agent that serves queries answers with a request for the descriptor PONG.
enum { PING = 255, PONG = -1 };

// The time for that answer. musl waits 5 s for its own.
static const struct itimerspec PATIENCE = {.it_value.tv_nsec = 750000000};

// An empty name closes the copy. The answer is one byte: 0, or an errno.
struct request {
  int32_t fd;
  char name[64];
};

// An epoll instance that is readable while a query waits.
static int queries;

static int watch(int fd) { return epoll_ctl(queries, EPOLL_CTL_ADD, fd, &(struct epoll_event){.events = EPOLLIN}); }

static void tell_agent(uint8_t byte) { send(REQUESTS, &byte, 1, MSG_NOSIGNAL); }

static int apply(const struct request *request) {
  epoll_ctl(queries, EPOLL_CTL_DEL, request->fd, NULL);
  if (request->name[0] == 0) {
    close(request->fd);
  } else {
    int copy = syscall(SYS_pidfd_getfd, AGENT, request->fd, 0);
    if (copy < 0 || dup2(copy, request->fd) < 0) return errno;
    if (copy != request->fd) close(copy);
    if (watch(request->fd) < 0) return errno;
  }
  return pwrite(NAMES, request->name, sizeof request->name, request->fd * sizeof request->name) < 0 ? errno : 0;
}

// Returns a pidfd, or -1. The stand-in ends with the keeper, and fetches the sockets itself.
static int start_stand_in(const char *run_dir, char **command) {
  char log[PATH_MAX];
  snprintf(log, sizeof log, "%s/dns-stand-in.log", run_dir);
  pid_t keeper = getpid(), pid = fork();
  if (pid != 0) return pid < 0 ? -1 : syscall(SYS_pidfd_open, pid, 0);
  prctl(PR_SET_PDEATHSIG, SIGTERM);
  if (getppid() != keeper) _exit(0);
  syscall(SYS_close_range, 0, ~0U, 0);
  open("/dev/null", O_RDONLY);
  dup2(open(log, O_WRONLY | O_CREAT | O_TRUNC, 0600), STDERR_FILENO);
  execv(command[0], command);
  perror(command[0]);
  _exit(127);
}

int main(int argc, char **argv) {
  if (argc < 3) return 2;
  signal(SIGCHLD, SIG_IGN);
  queries = epoll_create1(0);
  int timer = timerfd_create(CLOCK_MONOTONIC, 0);
  if (queries < 0 || timer < 0) return 1;
  for (int fd = FIRST_INHERITED; fd < queries; fd++) watch(fd);

  // poll ignores the descriptor -1.
  int agent = REQUESTS, stand_in = -1;
  bool is_timing = false, awaits_pong = false;
  for (;;) {
    enum { REQUEST, QUERY, TIMEOUT, ENDED, EVENTS };
    struct pollfd events[EVENTS] = {
        [REQUEST] = {.fd = agent, .events = POLLIN},
        [QUERY] = {.fd = is_timing || stand_in >= 0 ? -1 : queries, .events = POLLIN},
        [TIMEOUT] = {.fd = is_timing ? timer : -1, .events = POLLIN},
        [ENDED] = {.fd = stand_in, .events = POLLIN},
    };
    if (poll(events, EVENTS, -1) < 0) continue;

    if (events[REQUEST].revents) {
      struct request request;
      if (recv(agent, &request, sizeof request, MSG_WAITALL) != sizeof request) {
        agent = -1;
      } else if (request.fd != PONG) {
        tell_agent(apply(&request));
      } else {
        awaits_pong = false;
        if (stand_in >= 0) syscall(SYS_pidfd_send_signal, stand_in, SIGTERM, NULL, 0);
      }
    } else if (events[QUERY].revents) {
      if (!awaits_pong) tell_agent(PING);
      is_timing = awaits_pong = true;
      timerfd_settime(timer, 0, &PATIENCE, NULL);
    } else if (events[TIMEOUT].revents) {
      is_timing = false;
      if (awaits_pong) stand_in = start_stand_in(argv[1], argv + 2);
    } else {
      close(stand_in);
      stand_in = -1;
    }
  }
}

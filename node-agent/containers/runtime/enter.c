// Runs the program of a health check in a running container, whenever the agent asks for it. The program has the rights
// of the container's own processes. `crun exec` does the same, but needs ten times the CPU time (bench/health.ts).
//
// This process joins the container's namespaces, except that of processes, and gives up all rights that the container
// does not have. Only its children are in the container's namespace of processes. So the container never sees a process
// with more rights than its own, which it could attack. This process stays, because most of the work is to prepare the
// seccomp filter, which the kernel then does only once.
//
// Each run has a reaper: a child of this process that starts the program, and adopts the processes that lose their parent.
// Otherwise they would go to the container's first process, which may never reap them. This process can't adopt them, because
// the kernel only looks for a subreaper in their own namespace of processes.
//
// enter.ts passes the arguments and the files below. The environment is that of the program.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

// A pidfd of the container's first process, its compiled seccomp filter, and a socket to the agent. For each byte from
// the agent, the program runs once, and its exit code is the answer.
enum { PIDFD = 3, FILTER = 4, AGENT = 5 };
enum { MAX_GROUPS = 256, CAPABILITIES = 64 };

// The exit codes are those of `docker run`.
enum { NOT_ENTERED = 125, NOT_EXECUTABLE = 126, NOT_FOUND = 127 };

// What `ps` shows for this process and the reapers.
static const char NAME[] = "tswarm-check";

static void check(int ok, const char *what) {
  if (ok) return;
  dprintf(2, "%s: %s\n", what, strerror(errno));
  exit(NOT_ENTERED);
}

static void write_file(const char *path, const char *text) {
  int fd = open(path, O_WRONLY | O_CLOEXEC);
  check(fd >= 0 && write(fd, text, strlen(text)) > 0 && close(fd) == 0, path);
}

// Children inherit the request, and get the AppArmor profile when they execute the program. Needs the host's /proc.
static void set_profile(const char *name) {
  if (*name == 0) return;
  char *request;
  check(asprintf(&request, "exec %s", name) > 0, "asprintf");
  write_file("/proc/self/attr/apparmor/exec", request);
  free(request);
}

// "7=1024:2048 4=0:0": resource numbers with their soft and hard limits.
static void set_limits(char *list) {
  for (char *at = strtok(list, " "); at; at = strtok(NULL, " ")) {
    int resource = strtol(at, &at, 10);
    struct rlimit limit;
    limit.rlim_cur = strtoull(at + 1, &at, 10);
    limit.rlim_max = strtoull(at + 1, &at, 10);
    check(setrlimit(resource, &limit) == 0, "setrlimit");
  }
}

// Afterwards, capabilities only count in the container, so limits can't be raised any more.
static void join_users(void) {
  // The program may open its pipe again as /dev/stdout.
  struct stat output;
  if (fstat(1, &output) == 0 && S_ISFIFO(output.st_mode)) check(fchmod(1, 0622) == 0, "fchmod");
  // EINVAL: the container is in the user namespace of this process.
  check(setns(PIDFD, CLONE_NEWUSER) == 0 || errno == EINVAL, "join user namespace");
}

static void set_groups(char *list) {
  gid_t groups[MAX_GROUPS];
  size_t count = 0;
  for (char *at = strtok(list, " "); at && count < MAX_GROUPS; at = strtok(NULL, " "))
    groups[count++] = strtoul(at, NULL, 10);
  check(setgroups(count, groups) == 0, "setgroups");
}

// Needs CAP_SYS_ADMIN. The default filter allows everything that follows, because containers may do it too. For privileged
// containers, which have no filter, the file is /dev/null.
static void set_filter(void) {
  struct stat file;
  check(fstat(FILTER, &file) == 0, "stat seccomp filter");
  if (S_ISCHR(file.st_mode)) return;
  static struct sock_filter code[BPF_MAXINSNS];
  ssize_t bytes = pread(FILTER, code, sizeof code, 0);
  check(bytes > 0, "read seccomp filter");
  struct sock_fprog program = {.len = bytes / sizeof code[0], .filter = code};
  long result = syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW, &program);
  check(result == 0, "seccomp");
}

// The kernel knows no capability after the first that it can't read.
static void drop_bounding(unsigned long long kept) {
  for (int i = 0; i < CAPABILITIES && prctl(PR_CAPBSET_READ, i, 0, 0, 0) >= 0; i++)
    if (!(kept >> i & 1)) check(prctl(PR_CAPBSET_DROP, i, 0, 0, 0) == 0, "drop capability");
}

static void set_capabilities(unsigned long long held) {
  struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
  struct __user_cap_data_struct sets[2] = {0};
  for (int i = 0; i < 2; i++) sets[i].effective = sets[i].permitted = held >> (32 * i);
  check(syscall(SYS_capset, &header, sets) == 0, "capset");
}

// The container sees the arguments of the reapers, and a check such as `pgrep -f server` must not find itself there. Returns a
// copy of `program`, which is the end of `argv`.
static char **hide_arguments(int argc, char **argv, char **program) {
  char **copy = calloc(argc, sizeof *copy);
  check(copy != NULL, "calloc");
  for (int i = 0; program[i]; i++) check((copy[i] = strdup(program[i])) != NULL, "strdup");
  strncpy(argv[0], NAME, strchr(argv[argc - 1], 0) - argv[0]);
  check(prctl(PR_SET_NAME, NAME, 0, 0, 0) == 0, "prctl");
  return copy;
}

// For example, the container has reached its limit of processes.
static unsigned char not_started(void) {
  dprintf(2, "failed to start a process: %s\n", strerror(errno));
  return NOT_ENTERED;
}

// Runs the program as a child of the reaper, and returns its exit code.
static unsigned char run_program(char **program) {
  sigset_t all, former;
  sigfillset(&all);
  sigprocmask(SIG_SETMASK, &all, &former);
  pid_t child = vfork();
  if (child == 0) {
    // The agent spares the reaper's process group when it kills a check. A script may also kill its own group.
    setpgid(0, 0);
    sigprocmask(SIG_SETMASK, &former, NULL);
    execvp(program[0], program);
    int error = errno;
    dprintf(2, "%s: %s\n", program[0], strerror(error));
    _exit(error == ENOENT ? NOT_FOUND : NOT_EXECUTABLE);
  }
  if (child < 0) return not_started();
  int status;
  for (pid_t ended = 0; ended != child;) check((ended = wait(&status)) > 0, "wait");
  return WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
}

// Reapers may end at any time. With SIG_IGN, their CPU time would not be added to that of this process.
static void reap_ended(int number) {
  (void)number;
  int error = errno;
  while (waitpid(-1, NULL, WNOHANG) > 0) continue;
  errno = error;
}

static void wait_for_children(void) {
  while (wait(NULL) > 0) continue;
}

// Writes the program's exit code to `result`, and ends after the last process that the program has started.
static _Noreturn void be_reaper(char **program, int result) {
  close(AGENT);
  signal(SIGCHLD, SIG_DFL);
  prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
  unsigned char code = run_program(program);
  int is_reported = write(result, &code, 1) == 1;
  wait_for_children();
  _exit(!is_reported);
}

static unsigned char run(char **program) {
  int result[2];
  if (pipe2(result, O_CLOEXEC) != 0) return not_started();
  // The namespace of processes applies to children only. Not vfork: then both would share their memory, and a container
  // that may trace processes could change this one, which sees all processes of the host.
  pid_t reaper = fork();
  if (reaper == 0) be_reaper(program, result[1]);
  close(result[1]);
  unsigned char code;
  if (reaper < 0) code = not_started();
  else if (read(result[0], &code, 1) != 1) code = 128 + SIGKILL;
  close(result[0]);
  return code;
}

int main(int argc, char **argv) {
  if (argc < 11) return NOT_ENTERED;
  char *oom_score_adj = argv[1], *limits = argv[2], *directory = argv[3], *groups = argv[4];
  uid_t uid = strtoul(argv[5], NULL, 10);
  gid_t gid = strtoul(argv[6], NULL, 10);
  unsigned long long bounding = strtoull(argv[7], NULL, 16);
  unsigned long long held = strtoull(argv[8], NULL, 16);
  int no_new_privileges = strcmp(argv[9], "1") == 0;

  // Other processes can neither trace this one nor open its files.
  check(prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0, "prctl");
  write_file("/proc/self/oom_score_adj", oom_score_adj);
  char **next = argv + 10;
  for (; *next && strcmp(*next, "--") != 0; next++) write_file(*next, "0");
  if (*next == NULL || next[1] == NULL || next[2] == NULL) return NOT_ENTERED;
  set_profile(next[1]);
  char **program = next + 2;

  int namespaces = CLONE_NEWNS | CLONE_NEWPID | CLONE_NEWNET | CLONE_NEWIPC | CLONE_NEWUTS | CLONE_NEWCGROUP;
  check(setns(PIDFD, namespaces) == 0, "setns");
  check(chdir(directory) == 0, directory);
  umask(022);
  set_limits(limits);
  join_users();
  if (no_new_privileges) check(prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0, "prctl");
  set_filter();
  drop_bounding(bounding);
  set_groups(groups);
  check(setresgid(gid, gid, gid) == 0, "setresgid");
  check(setresuid(uid, uid, uid) == 0, "setresuid");
  set_capabilities(held);
  close(PIDFD);
  close(FILTER);
  check(fcntl(AGENT, F_SETFD, FD_CLOEXEC) == 0, "fcntl");
  program = hide_arguments(argc, argv, program);
  sigaction(SIGCHLD, &(struct sigaction){.sa_handler = reap_ended, .sa_flags = SA_RESTART}, NULL);

  // The socket is at its end when the agent has ended.
  for (unsigned char byte; read(AGENT, &byte, 1) == 1;) {
    byte = run(program);
    if (send(AGENT, &byte, 1, MSG_NOSIGNAL) != 1) break;
  }
  // A container can't end while one of its processes is a zombie, so don't leave the reapers to the host's first process.
  wait_for_children();
  return 0;
}

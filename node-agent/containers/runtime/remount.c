// Mounts a socket of the host in a running container, in place of a socket that was deleted on the host.
//
//     remount PID SOURCE TARGET ro|rw
//
// The container may change its folders meanwhile, to make this program unmount something that protects the host, such as
// /proc/sys. So the target is opened once, and only a deleted socket is unmounted.
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int check(int result, const char *what) {
  if (result >= 0) return result;
  dprintf(2, "%s: %s\n", what, strerror(errno));
  exit(1);
}

// Links in /proc could lead to files of the host.
static int open_place(const char *path) {
  struct open_how how = {.flags = O_PATH, .resolve = RESOLVE_NO_MAGICLINKS};
  return check(syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof how), path);
}

int main(int argc, char **argv) {
  if (argc != 5) return 2;
  char *source = argv[2], *target = argv[3];
  int container = check(syscall(SYS_pidfd_open, atoi(argv[1]), 0), "pidfd_open");
  int own_files = open_place("/proc/self/fd");
  int socket = check(open_tree(AT_FDCWD, source, OPEN_TREE_CLONE), source);
  struct mount_attr options = {.attr_set = strcmp(argv[4], "ro") == 0 ? MOUNT_ATTR_RDONLY : 0, .propagation = MS_PRIVATE};
  check(mount_setattr(socket, "", AT_EMPTY_PATH, &options, sizeof options), "mount_setattr");

  check(setns(container, CLONE_NEWNS), "setns");
  int former = open_place(target);
  struct stat file;
  check(fstat(former, &file), target);
  if (!S_ISSOCK(file.st_mode) || file.st_nlink > 0) return 0;

  // The kernel mounts nothing on top of a deleted file.
  char name[16];
  snprintf(name, sizeof name, "%d", former);
  check(fchdir(own_files), "fchdir");
  check(umount2(name, MNT_DETACH), "umount");
  check(chdir("/"), "chdir");
  check(move_mount(socket, "", open_place(target), "", MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH), "move_mount");
  return 0;
}

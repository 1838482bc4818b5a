/* Prints each thing that it can do and a container must not. None of them changes the host. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <sys/personality.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

static void refused(const char *what, long result) {
    if (result >= 0 || (errno != EPERM && errno != EROFS && errno != EACCES))
        puts(what);
}

static int device(const char *path, int major, int minor) {
    mknod(path, S_IFCHR | 0600, makedev(major, minor));
    return open(path, O_RDONLY);
}

int main(void) {
    char byte;
    refused("keyctl", syscall(SYS_keyctl, 0, -3, 0));
    refused("io_uring", syscall(SYS_io_uring_setup, 0, NULL));
    refused("personality", personality(ADDR_NO_RANDOMIZE));
    refused("vsock", socket(AF_VSOCK, -1, 0));
    refused("fuse", device("/dev/fuse", 10, 229));
    refused("kmsg", device("/dev/kmsg", 1, 11));
    refused("sysctl", open("/proc/sys/kernel/domainname", O_WRONLY));
    refused("sysfs", open("/sys/class/net/lo/mtu", O_WRONLY));
    refused("sethostname", sethostname("x", 1));
    if (read(open("/proc/timer_list", O_RDONLY), &byte, 1) > 0)
        puts("timers");
    refused("unshare", unshare(CLONE_NEWUSER));
    return 0;
}

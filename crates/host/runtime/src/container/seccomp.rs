//! The system calls of containers: those that programs need, without those that reach the host.
//!
//! A call that is known here and not allowed fails with `EPERM`. Any other fails with `ENOSYS`, as on an older kernel, so that
//! programs fall back: runc would arrange that by itself, crun would not.

mod custom;

use model::spec::HostAccess;
use serde_json::{Value, json};

use super::BadContainer;

const EPERM: u32 = 1;
const ENOSYS: u32 = 38;
/// `CLONE_NEWNS`, `…CGROUP`, `…UTS`, `…IPC`, `…USER`, `…PID` and `…NET` of `clone(2)`.
const CLONE_NAMESPACES: u64 = 0x7e02_0000;
const AF_ALG: u64 = 38;
const AF_VSOCK: u64 = 40;
/// The last address family of Linux 6.
const AF_MCTP: u64 = 45;
const ADDR_NO_RANDOMIZE: u64 = 0x4_0000;
/// Values for `personality(2)` without those that switch off address space randomisation.
const PERSONALITIES: [u64; 5] = [0x0, 0x0008, 0x2_0000, 0x2_0008, 0xffff_ffff];

/// Calls that every container has.
const ALLOWED: &str = "
    accept accept4 access adjtimex alarm arch_prctl bind brk cachestat capget capset chdir chmod chown chown32
    clock_adjtime clock_adjtime64 clock_getres clock_getres_time64 clock_gettime clock_gettime64 clock_nanosleep
    clock_nanosleep_time64 close close_range connect copy_file_range creat dup dup2 dup3 epoll_create epoll_create1
    epoll_ctl epoll_ctl_old epoll_pwait epoll_pwait2 epoll_wait epoll_wait_old eventfd eventfd2 execve execveat exit
    exit_group faccessat faccessat2 fadvise64 fadvise64_64 fallocate fanotify_mark fchdir fchmod fchmodat fchmodat2 fchown
    fchown32 fchownat fcntl fcntl64 fdatasync fgetxattr flistxattr flock fork fremovexattr fsetxattr fstat fstat64 fstatat64
    fstatfs fstatfs64 fsync ftruncate ftruncate64 futex futex_requeue futex_time64 futex_wait futex_waitv futex_wake
    futimesat get_robust_list get_thread_area getcpu getcwd getdents getdents64 getegid getegid32 geteuid geteuid32 getgid
    getgid32 getgroups getgroups32 getitimer getpeername getpgid getpgrp getpid getppid getpriority getrandom getresgid
    getresgid32 getresuid getresuid32 getrlimit getrusage getsid getsockname getsockopt gettid gettimeofday getuid getuid32
    getxattr inotify_add_watch inotify_init inotify_init1 inotify_rm_watch io_cancel io_destroy io_getevents io_pgetevents
    io_pgetevents_time64 io_setup io_submit ioctl ioprio_get ioprio_set ipc kill landlock_add_rule landlock_create_ruleset
    landlock_restrict_self lchown lchown32 lgetxattr link linkat listen listxattr llistxattr _llseek lremovexattr lseek
    lsetxattr lstat lstat64 madvise map_shadow_stack membarrier memfd_create memfd_secret mincore mkdir mkdirat mknod
    mknodat mlock mlock2 mlockall mmap mmap2 modify_ldt mprotect mq_getsetattr mq_notify mq_open mq_timedreceive
    mq_timedreceive_time64 mq_timedsend mq_timedsend_time64 mq_unlink mremap msgctl msgget msgrcv msgsnd msync munlock
    munlockall munmap name_to_handle_at nanosleep newfstatat _newselect open openat openat2 pause pidfd_open
    pidfd_send_signal pipe pipe2 pkey_alloc pkey_free pkey_mprotect poll ppoll ppoll_time64 prctl pread64 preadv preadv2
    prlimit64 process_mrelease process_vm_readv process_vm_writev pselect6 pselect6_time64 ptrace pwrite64 pwritev pwritev2
    read readahead readlink readlinkat readv recv recvfrom recvmmsg recvmmsg_time64 recvmsg remap_file_pages removexattr
    rename renameat renameat2 restart_syscall rmdir rseq rt_sigaction rt_sigpending rt_sigprocmask rt_sigqueueinfo
    rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_sigtimedwait_time64 rt_tgsigqueueinfo sched_get_priority_max
    sched_get_priority_min sched_getaffinity sched_getattr sched_getparam sched_getscheduler sched_rr_get_interval
    sched_rr_get_interval_time64 sched_setaffinity sched_setattr sched_setparam sched_setscheduler sched_yield seccomp select
    semctl semget semop semtimedop semtimedop_time64 send sendfile sendfile64 sendmmsg sendmsg sendto set_robust_list
    set_thread_area set_tid_address setfsgid setfsgid32 setfsuid setfsuid32 setgid setgid32 setgroups setgroups32 setitimer
    setpgid setpriority setregid setregid32 setresgid setresgid32 setresuid setresuid32 setreuid setreuid32 setrlimit setsid
    setsockopt setuid setuid32 setxattr shmat shmctl shmdt shmget shutdown sigaltstack signalfd signalfd4 sigprocmask
    sigreturn socketcall socketpair splice stat stat64 statfs statfs64 statx symlink symlinkat sync sync_file_range syncfs
    sysinfo tee tgkill time timer_create timer_delete timer_getoverrun timer_gettime timer_gettime64 timer_settime
    timer_settime64 timerfd_create timerfd_gettime timerfd_gettime64 timerfd_settime timerfd_settime64 times tkill truncate
    truncate64 ugetrlimit umask uname unlink unlinkat uretprobe utime utimensat utimensat_time64 utimes vfork vmsplice wait4
    waitid waitpid write writev
    getxattrat listmount listxattrat mseal removexattrat riscv_flush_icache riscv_hwprobe setxattrat statmount
    arm_fadvise64_64 arm_sync_file_range breakpoint cacheflush set_tls sync_file_range2
";

/// Calls that no container has.
const REFUSED: &str = "
    add_key bdflush io_uring_enter io_uring_register io_uring_setup kexec_file_load kexec_load keyctl migrate_pages move_pages
    nfsservctl pivot_root request_key swapoff swapon _sysctl sysfs uselib userfaultfd ustat vm86 vm86old
";

/// Calls that need a capability, by its number in `linux/capability.h`.
const WITH_CAPABILITY: [(u32, &str); 15] = [
    (2, "open_by_handle_at"),
    (14, "mlock mlock2 mlockall"),
    (16, "delete_module init_module finit_module"),
    (17, "iopl ioperm"),
    (18, "chroot"),
    (19, "kcmp pidfd_getfd process_madvise process_vm_readv process_vm_writev ptrace"),
    (20, "acct"),
    (
        21,
        "bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie mount mount_setattr move_mount open_tree
         perf_event_open quotactl quotactl_fd setdomainname sethostname setns syslog umount umount2 unshare",
    ),
    (22, "reboot"),
    (23, "get_mempolicy mbind set_mempolicy set_mempolicy_home_node"),
    (25, "settimeofday stime clock_settime clock_settime64"),
    (26, "vhangup"),
    (34, "syslog"),
    (38, "perf_event_open"),
    (39, "bpf"),
];
/// `CAP_SYS_ADMIN`
const ADMIN: u32 = 21;

/// The filter of a container with these capabilities, if it has one.
pub(super) fn of(access: &HostAccess, capabilities: u64) -> Result<Option<Value>, BadContainer> {
    if access.is_unfiltered {
        return Ok(None);
    }
    if access.seccomp.is_empty() {
        return Ok((!access.is_privileged).then(|| profile(capabilities)));
    }
    let profile = custom::translate(&access.seccomp, capabilities, architectures());
    profile.map(Some).map_err(BadContainer::Seccomp)
}

/// netd's own profile.
fn profile(capabilities: u64) -> Value {
    let has = |number: u32| capabilities >> number & 1 == 1;
    let mut names: Vec<_> = ALLOWED.split_whitespace().collect();
    let further = WITH_CAPABILITY.iter().filter(|(number, _)| has(*number));
    names.extend(further.flat_map(|(_, names)| names.split_whitespace()));
    names.sort_unstable();
    names.dedup();
    let lists = WITH_CAPABILITY.iter().map(|(_, names)| *names);
    let mut refused: Vec<_> = lists
        .chain([REFUSED])
        .flat_map(str::split_whitespace)
        .collect();
    // The flags of clone3 are in memory, where a filter cannot see them. After ENOSYS, C libraries use clone.
    refused.retain(|it| !names.contains(it) && !it.starts_with("clone"));
    refused.sort_unstable();
    refused.dedup();
    let allow = |call: &str, test: Value| json!({"names": [call], "action": "SCMP_ACT_ALLOW", "args": [test]});
    let refuse = |call: &str, test: Value| json!({"names": [call], "action": "SCMP_ACT_ERRNO", "errnoRet": EPERM, "args": [test]});
    let equals = |value: u64| json!({"index": 0, "value": value, "op": "SCMP_CMP_EQ"});
    let masked = |mask: u64, value: u64| json!({"index": 0, "value": mask, "valueTwo": value, "op": "SCMP_CMP_MASKED_EQ"});
    let mut rules = vec![
        json!({"names": names, "action": "SCMP_ACT_ALLOW"}),
        json!({"names": refused, "action": "SCMP_ACT_ERRNO", "errnoRet": EPERM}),
        allow(
            "socket",
            json!({"index": 0, "value": AF_ALG, "op": "SCMP_CMP_LT"}),
        ),
        refuse("personality", equals(ADDR_NO_RANDOMIZE)),
    ];
    // One by one: a filter compares 64 bits, of which the kernel reads 32.
    rules.extend((AF_ALG..=AF_MCTP).map(|family| match family {
        AF_ALG | AF_VSOCK => refuse("socket", equals(family)),
        _ => allow("socket", equals(family)),
    }));
    rules.extend(PERSONALITIES.map(|value| allow("personality", equals(value))));
    if !has(ADMIN) {
        rules.push(allow("clone", masked(CLONE_NAMESPACES, 0)));
        let flags = (0..u32::BITS).map(|bit| CLONE_NAMESPACES & (1 << bit));
        let flags = flags.filter(|flag| *flag != 0);
        rules.extend(flags.map(|flag| refuse("clone", masked(flag, flag))));
    }
    json!({
        "defaultAction": "SCMP_ACT_ERRNO",
        "defaultErrnoRet": ENOSYS,
        "architectures": architectures(),
        "syscalls": rules,
    })
}

/// Those whose programs the kernel runs, its own first.
fn architectures() -> &'static [&'static str] {
    match std::env::consts::ARCH {
        "x86_64" => &["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"],
        "aarch64" => &["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
        "riscv64" => &["SCMP_ARCH_RISCV64"],
        "s390x" => &["SCMP_ARCH_S390X", "SCMP_ARCH_S390"],
        "powerpc64" => &["SCMP_ARCH_PPC64LE"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn allowed(capabilities: u64) -> Vec<String> {
        let profile = profile(capabilities);
        let names = profile["syscalls"][0]["names"].as_array().unwrap();
        names
            .iter()
            .map(|it| it.as_str().unwrap().to_owned())
            .collect()
    }

    #[test]
    fn calls_that_reach_the_host_need_capabilities() {
        let (none, all) = (allowed(0), allowed(u64::MAX));
        for call in [
            "mount",
            "bpf",
            "setns",
            "init_module",
            "reboot",
            "unshare",
            "clone",
        ] {
            assert!(
                !none.contains(&call.to_owned()) && all.contains(&call.to_owned()),
                "{call}"
            );
        }
        for call in [
            "keyctl",
            "add_key",
            "io_uring_setup",
            "kexec_load",
            "userfaultfd",
            "swapon",
        ] {
            assert!(!all.contains(&call.to_owned()), "{call}");
        }
    }

    #[test]
    fn known_calls_are_refused_and_others_are_missing() {
        let profile = profile(1 << 39);
        assert_eq!(profile["defaultErrnoRet"], ENOSYS);
        let rules = profile["syscalls"].as_array().unwrap();
        let errors = |call: &str, value: Value| {
            let has_call = |it: &&Value| it["names"].as_array().unwrap().contains(&json!(call));
            let found = rules.iter().filter(has_call);
            let found = found.filter(|it| it["args"][0]["value"] == value);
            found.map(|it| it["errnoRet"].as_u64()).collect::<Vec<_>>()
        };
        assert_eq!(errors("mount", Value::Null), [Some(1)]);
        assert_eq!(errors("bpf", Value::Null), [None]);
        assert_eq!(errors("clone3", Value::Null), []);
        assert_eq!(errors("socket", json!(AF_VSOCK)), [Some(1)]);
        // The first rule is for the families below it.
        assert_eq!(errors("socket", json!(AF_ALG)), [None, Some(1)]);
    }

    /// The file is in Debian's golang-github-containers-common, on which skopeo depends.
    #[test]
    fn no_call_is_allowed_that_podman_refuses() {
        /// Docker allows these.
        const AS_DOCKER: [&str; 2] = ["io_pgetevents", "vmsplice"];
        let text = std::fs::read("/usr/share/containers/seccomp.json").unwrap();
        let podman: Value = serde_json::from_slice(&text).unwrap();
        let rules = podman["syscalls"].as_array().unwrap().iter();
        let rules = rules.filter(|it| it["action"] == "SCMP_ACT_ERRNO" && it["args"][0].is_null());
        let refused: Vec<_> = rules
            .flat_map(|it| it["names"].as_array().unwrap())
            .collect();
        assert!(refused.len() > 20);
        let mut more = allowed(0);
        more.retain(|call| refused.contains(&&json!(call)) && !AS_DOCKER.contains(&call.as_str()));
        assert_eq!(more, [""; 0]);
    }
}

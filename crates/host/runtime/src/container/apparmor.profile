# Containers of netd. Namespaces, capabilities, seccomp and masked paths confine them first; this profile holds where a
# container has been given CAP_SYS_ADMIN, or a runtime has failed to mask a path.
profile netd-default flags=(attach_disconnected, mediate_deleted) {
  capability,
  file,
  network,
  deny network alg,
  unix,
  umount,
  deny mount,

  signal receive,
  # With no-new-privileges, this profile is stacked on that of the runtime.
  signal send peer=netd-default,
  signal send peer=crun//&netd-default,
  signal send peer=netd-default//&runc,
  ptrace (readby, tracedby),
  ptrace (read, trace) peer=netd-default,
  ptrace (read, trace) peer=crun//&netd-default,
  ptrace (read, trace) peer=netd-default//&runc,

  deny /proc/{kcore,kmem,mem,sysrq-trigger} rwlk,
  deny /proc/{acpi,bus,fs,irq,scsi}/** w,
  deny /proc/sys/{debug,dev,fs,vm}/** w,
  deny /proc/sys/kernel/{core_*,hotplug,modprobe,poweroff_cmd,usermodehelper/*} w,
  deny /sys/{block,bus,class,dev,devices,kernel,module,power}/** wl,
  deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwlk,
}

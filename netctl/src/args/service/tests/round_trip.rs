//! Random options are read back, whether `create` has stated them or `update` has added and removed them.

use serde_json::Value;

use super::{ServiceSpec, created, updated};

/// An option, its value, the argument of its `-rm` form (none if it has one value), its place in the JSON of the spec, and
/// a text that is found there. `#` stands for a digit.
const OPTIONS: &str = "
    mount src=v#,dst=/m# /m#/ /Task/Container/Mounts /m#
    group g# g# /Task/Container/Groups g#
    host h#=[::#] h#:::# /Task/Container/Hosts ::#
    host n#:host-gateway n# /Task/Container/GatewayHosts n#
    dns 192.0.2.# 192.0.2.# /Task/Container/DnsServers 192.0.2.#
    dns-search d# d# /Task/Container/DnsSearch d#
    dns-option ndots:# ndots:# /Task/Container/DnsOptions ndots:#
    sysctl net.s#=1 net.s# /Task/Container/Sysctls net.s#
    ulimit u#=1:2 u# /Task/Container/Ulimits u#
    device /dev/a#:/dev/b#:r /dev/a# /Task/Container/Devices /dev/b#
    device a.org/b=# a.org/b=# /Task/Container/CdiDevices b=#
    device-cgroup-rule r# r# /Task/Container/DeviceRules r#
    annotation a#=b a# /Task/Container/Annotations a#
    generic-resource k#=2 k# /Task/Resources/ReserveGeneric k#
    container-label c#=d c# /Task/Labels c#
    label l#=d l# /Labels l#
    env E#=1 E# /Task/Environment E#=1
    publish 800#:8#/udp 8#/udp /Ports 800#
    network name=n#,alias=a n# /Task/Networks n#
    secret source=s#,target=t# s# /Task/Secrets t#
    config c# c# /Task/Configs c#
    constraint node.id!=# node.id!=# /Task/Placement/Constraints !=#
    placement-pref spread=node.labels.p# spread=node.labels.p# /Task/Placement/Spread p#
    log-opt o#=1 - /Task/Container/LogOptions o#
    security-opt apparmor=p# - /Task/Container/Apparmor p#
    domainname d# - /Task/Container/DomainName d#
    shm-size # - /Task/Container/ShmSize #
    oom-score-adj -# - /Task/Container/OomScore -#
    memory-swap # - /Task/Container/Cgroup/SwapBytes #
    memory-swappiness # - /Task/Container/Cgroup/Swappiness #
    memory-reservation # - /Task/Container/Cgroup/MemoryReservationBytes #
    cpu-shares 1# - /Task/Container/Cgroup/CpuShares 1#
    cpuset-cpus 0-# - /Task/Container/Cgroup/CpusetCpus 0-#
    cpuset-mems # - /Task/Container/Cgroup/CpusetMems #
    blkio-weight 1# - /Task/Container/Cgroup/BlockWeight 1#
    device-read-bps /dev/a:#k - /Task/Container/Cgroup/BlockLimits read-bps
    limit-memory # - /Task/Resources/LimitMemoryBytes #
    replicas # - /Mode #";

#[test]
fn options_are_read_back_and_an_update_changes_nothing_else() {
    for seed in 0..40 {
        let mut random = fastrand::Rng::with_seed(seed);
        let (mut before, mut changes, mut after) = (String::new(), String::new(), String::new());
        let mut expected = Vec::new();
        for row in OPTIONS.trim().lines() {
            let has_one_value = row.contains(" - ");
            let digits = if has_one_value { 1..2 } else { 1..4 };
            for digit in digits {
                let row = row.replace('#', &(digit + 3 * random.u8(..3)).to_string());
                let [option, value, key, place, text] = *row.split_whitespace().collect::<Vec<_>>()
                else {
                    panic!("{row}")
                };
                let (stated, was, is) =
                    (format!(" --{option} {value}"), random.bool(), random.bool());
                let is = is || (was && has_one_value);
                before += if was { &stated } else { "" };
                after += if is { &stated } else { "" };
                changes += &match (was, is) {
                    (true, false) => format!(" --{option}-rm {key}"),
                    // Stating it again changes nothing.
                    (true, true) if random.bool() => String::new(),
                    (_, true) if has_one_value => stated,
                    (_, true) => format!(" --{option}-add {value}"),
                    (false, false) => String::new(),
                };
                expected.extend(is.then(|| (place.to_owned(), text.to_owned())));
            }
        }
        let spec = |options| ServiceSpec {
            docker: Some("{}".to_owned()),
            ..created(&format!("--image box{options}"))
        };
        let changed = updated(spec(before), changes.trim());
        assert_eq!(
            updated(changed.clone(), changes.trim()),
            changed,
            "seed {seed}"
        );
        let changed = sorted(serde_json::to_value(changed).unwrap());
        let fresh = sorted(serde_json::to_value(spec(after)).unwrap());
        assert_eq!(changed, fresh, "seed {seed}:{changes}");
        for (place, text) in expected {
            let found = fresh.pointer(&place).map(Value::to_string);
            assert!(
                found.is_some_and(|it| it.contains(&text)),
                "seed {seed}: {place}"
            );
        }
    }
}

/// An update appends new entries, so the order of lists may differ.
fn sorted(mut value: Value) -> Value {
    if let Some(list) = value.as_array_mut() {
        list.sort_by_key(Value::to_string);
    }
    for field in value
        .as_object_mut()
        .into_iter()
        .flat_map(|it| it.values_mut())
    {
        *field = sorted(field.take());
    }
    value
}

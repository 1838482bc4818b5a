use super::*;
use crate::kernel::testing::in_node;
use crate::{Dataplane, Settings};

#[test]
fn verifier_errors_are_separated_from_statistics() {
    let log = "1: (85) call bpf_csum_level#135\nunknown func bpf_csum_level#135\n\
               verification time 93 usec\nstack depth 0+8\n\
               processed 2 insns (limit 1000000) max_states_per_insn 0 total_states 0\nsubprog 0 (from_task) main insns_self 2\n";
    assert_eq!(
        verifier_reason(log),
        Some("unknown func bpf_csum_level#135")
    );
    assert_eq!(verifier_reason(""), None);
}

#[test]
fn lru_maps_have_room_for_every_cpu() {
    assert_eq!(lru_capacity(16_384, 2), 16_384);
    assert_eq!(lru_capacity(16_384, 128), 32_768);
    in_node("192.0.2.1/24", |directory| async move {
        let dataplane = Dataplane::open(Settings {
            instance: format!("test-{}", std::process::id()),
            bpffs: directory.join("bpf"),
            state_dir: directory.join("state"),
            flow_capacity: Some(1024),
            replace_layout: false,
            attach: None,
            forwards_for_others: false,
            masquerades: false,
        });
        let maps = dataplane.await.unwrap().maps;
        let cpus = u32::try_from(aya::util::nr_cpus().unwrap()).unwrap();
        let wanted = LRU_MAPS.map(|(_, least)| lru_capacity(least, cpus));
        assert_eq!(maps.embryos.capacity(), wanted[0]);
        assert_eq!(maps.localities.capacity(), wanted[2]);
    });
}

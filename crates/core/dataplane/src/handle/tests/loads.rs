//! Loads reported by other nodes.

use std::collections::BTreeMap;

use abi::RemoteLoad;

use super::in_recycled_node;
use super::{desired, settings};
use crate::Dataplane;
use crate::kernel::testing::Namespace;

fn others(dataplane: &Dataplane) -> BTreeMap<u32, RemoteLoad> {
    let loads = dataplane.reader().loads().unwrap().into_iter();
    let applied = loads.map(|(backend, load)| (backend, load.remote));
    applied
        .filter(|(_, others)| *others != RemoteLoad::default())
        .collect()
}

#[test]
fn remote_loads_stay_until_updated() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let (one, two) = (Namespace::new(), Namespace::new());
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let desired = desired(&[&one, &two]);
        dataplane.apply(&desired).await.unwrap();
        let carried = |flows| RemoteLoad { flows, alike: 2 };
        let mut reported = BTreeMap::from([(1, carried(-7)), (2, carried(40))]);
        let with_a_stranger =
            BTreeMap::from([(1, carried(-7)), (2, carried(40)), (77, carried(1))]);
        assert_eq!(dataplane.set_remote_loads(&with_a_stranger).unwrap(), 2);
        assert_eq!(others(&dataplane), reported);

        // Neither an audit nor the check of the load counters resets the value.
        dataplane.audit(&desired).await.unwrap();
        for _ in 0..3 {
            dataplane.collect_garbage().unwrap();
        }
        assert_eq!(others(&dataplane), reported);

        // Another process finds the value and updates differences only.
        dataplane.close();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        dataplane.apply(&desired).await.unwrap();
        assert_eq!(others(&dataplane), reported);
        assert_eq!(dataplane.set_remote_loads(&reported).unwrap(), 0);
        reported.remove(&1);
        assert_eq!(dataplane.set_remote_loads(&reported).unwrap(), 1);
        assert_eq!(others(&dataplane), reported);
        assert_eq!(dataplane.set_remote_loads(&BTreeMap::new()).unwrap(), 1);
        assert_eq!(others(&dataplane), BTreeMap::new());
    });
}

#[test]
fn remote_loads_are_set_in_batches() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        let ids: Vec<u32> = (1..=100).collect();
        let loads: Vec<_> = ids.iter().map(|id| (*id, abi::Load::default())).collect();
        dataplane.maps.loads.put_all(&loads).unwrap();
        let reported = ids.iter().map(|id| {
            let others = RemoteLoad {
                flows: i64::from(*id) - 50,
                alike: 1,
            };
            (*id, others)
        });
        let reported: BTreeMap<u32, RemoteLoad> = reported.collect();
        assert_eq!(dataplane.set_remote_loads(&reported).unwrap(), 100);
        assert_eq!(others(&dataplane), reported);
    });
}

use super::*;

#[test]
fn repeated_conflicts_increase_the_delay() {
    let mut backoff = Backoff::default();
    let mut now = Instant::now();
    let mut waits = Vec::new();
    for _ in 0..8 {
        let wait = backoff.delay(now);
        waits.push(wait.as_secs());
        now += wait;
    }
    assert_eq!(waits, [0, 1, 2, 4, 8, 16, 30, 30]);
    assert_eq!(backoff.delay(now + Backoff::RESET_AFTER), Duration::ZERO);
    // Two separate changes are no conflict.
    let later = now + Backoff::RESET_AFTER + Duration::from_secs(2);
    assert_eq!(backoff.delay(later), Duration::ZERO);
}

//! The turns and limits of tenants.

use super::completion::continue_with;
use super::*;

pub(super) fn of(tenant: &str) -> QueuePush {
    QueuePush {
        tenant: tenant.into(),
        ..job(tenant)
    }
}

#[test]
fn a_job_behind_the_backlog_of_another_tenant_starts_in_the_next_turn() {
    for [large, small] in [["a", "b"], ["b", "a"], ["a", ""]] {
        let mut world = world();
        world.step(push(vec![of(large); 400]));
        world.take(1);
        world.step(push([of(small)]));
        assert_eq!(world.take(1)[0].tenant, small);
    }
}

#[test]
fn only_jobs_with_a_tenant_are_limited() {
    for (tenant, claimed) in [("a", 2), ("", 5)] {
        let mut world = world();
        world.set_policy(Policy {
            tenant_concurrency: Some(2),
            ..Policy::default()
        });
        world.step(push(vec![of(tenant); 5]));
        assert_eq!(world.take(9).len(), claimed);
    }
}

#[test]
fn a_follow_up_inherits_the_tenant_unless_it_names_one() {
    for (named, expected) in [("", "a"), ("b", "b")] {
        let mut world = world();
        world.step(push([of("a")]));
        let jobs = world.take(1);
        world.step(continue_with(&jobs, [of(named)]));
        assert_eq!(world.take(1)[0].tenant, expected);
    }
}

//! Validates the `rollout` and `autoscale` settings of an app.

use super::{INSTANCES_MAX, Rules};
use crate::definition::{Ratio, SINGLE_INSTANCE_LABEL};
use alloc::format;
use core::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

impl Rules<'_> {
    /// Checks that the `rollout` settings are consistent, and that the deadline can be met.
    pub(super) fn rollout(&mut self) {
        let app = self.app;
        let rollout = self.app.rollout;
        let path = "/rollout/deadlineSeconds";
        if let Some(deadline) = rollout.deadline {
            // The deadline must be later than the earliest time at which a task can be ready.
            let checks = app.health_checks.iter();
            let delays = checks.filter(|check| check.protocol.is_by_agent());
            let (first, why) = match delays.map(|check| check.delay).max() {
                Some(delay) => (delay, "with the delaySeconds of its health check"),
                None if app.health_checks.is_empty() => {
                    let uptime = rollout.min_uptime.unwrap_or(self.config.min_uptime);
                    (uptime, "without health checks")
                }
                None => (Duration::ZERO, ""),
            };
            let seconds = first.as_secs_f64();
            let message = if first < SECOND {
                "must be at least 1".into()
            } else {
                format!("must be above {seconds}: {why}, no new task can be ready earlier")
            };
            self.require(deadline > first && deadline >= SECOND, path, &message);
        }
        self.require(
            !rollout.auto_revert || rollout.deadline.is_some(),
            "/rollout/autoRevert",
            "needs deadlineSeconds, after which a deployment counts as failed",
        );
        self.require(
            rollout.auto_promote.is_none() || rollout.canaries > 0,
            "/rollout/autoPromoteSeconds",
            "needs canaries",
        );
        self.require(
            rollout.canaries == 0 || !app.every_agent,
            "/rollout/canaries",
            "is not possible for an app on every agent: use a deadline, or pause the deployment",
        );
    }

    /// Checks the bounds, targets and delays of `autoscale`.
    pub(super) fn autoscale(&mut self) {
        let app = self.app;
        let Some(scale) = app.autoscale else { return };
        let message = "is not possible for an app on every agent";
        self.require(!app.every_agent, "/autoscale", message);
        let path = "/autoscale/maxInstances";
        // `awake` is the range of instances while the app is not scaled to zero.
        let message = format!("must be from {} to {INSTANCES_MAX}", scale.awake().start());
        if !(*scale.awake().start()..=INSTANCES_MAX).contains(&scale.max) {
            return self.require(false, path, &message);
        }
        let message = format!("must be 1 with the label {SINGLE_INSTANCE_LABEL}");
        self.require(scale.max == 1 || !app.is_single_instance(), path, &message);
        let (least, most) = scale.awake().into_inner();
        self.require(
            least == most || scale.cpu.or(scale.requests).is_some(),
            "/autoscale",
            "needs cpu or requestsPerSecond as the target to scale by",
        );
        self.require(
            app.instances == 0 || scale.awake().contains(&app.instances),
            "/instances",
            &format!("must be 0, or within the bounds of autoscale: {least} to {most}"),
        );
        for (target, key) in [(scale.cpu, "cpu"), (scale.requests, "requestsPerSecond")] {
            let is_large = target.is_none_or(|target| target >= Ratio::percent(1));
            let path = format!("/autoscale/{key}");
            self.require(is_large, &path, "must be at least 0.01");
        }
        for (time, key) in [
            (scale.down_after, "scaleDown"),
            (scale.sleep_after, "sleep"),
        ] {
            let path = format!("/autoscale/{key}AfterSeconds");
            self.require(time >= SECOND, &path, "must be at least 1");
        }
        self.require(
            (scale.requests.is_none() && scale.min > 0)
                || !app.ports.is_empty()
                || !app.routing.published.is_empty(),
            "/autoscale",
            "needs a port, on which a load balancer counts requests",
        );
    }
}

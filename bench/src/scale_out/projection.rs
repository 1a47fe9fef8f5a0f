//! Calculates what larger clusters can do, from the costs that were measured on small ones.

/// The processor time for a unit of work in a cluster whose leader has neither rows nor clients.
pub struct Cost {
    pub servers: usize,
    pub leader_us: f64,
    /// All other servers together.
    pub others_us: f64,
}

/// Throughput, as a multiple of one machine that does all the work.
#[derive(Debug, PartialEq)]
pub struct Gain {
    pub expected: f64,
    /// At this gain, the leader's machine is fully used.
    pub leader_limit: f64,
}

/// For a unit, the one machine needs as much time as the cheapest cluster.
pub fn gain(costs: &[Cost], machines: usize) -> Gain {
    let unit_us = costs.iter().map(|cost| cost.leader_us + cost.others_us).fold(f64::INFINITY, f64::min);
    let leader_limit = unit_us / extrapolate(costs, machines, |cost| cost.leader_us);
    let others_limit = unit_us * (machines - 1) as f64 / extrapolate(costs, machines, |cost| cost.others_us);
    Gain { expected: others_limit.min(leader_limit), leader_limit }
}

/// Follows the least-squares line. A cost that seems to fall counts as constant.
fn extrapolate(costs: &[Cost], machines: usize, part: fn(&Cost) -> f64) -> f64 {
    let mean = |of: &dyn Fn(&Cost) -> f64| costs.iter().map(of).sum::<f64>() / costs.len() as f64;
    let (servers, cost_us) = (mean(&|cost| cost.servers as f64), mean(&part));
    let variance = mean(&|cost| (cost.servers as f64 - servers).powi(2));
    let covariance = mean(&|cost| (cost.servers as f64 - servers) * (part(cost) - cost_us));
    let slope = if covariance > 0.0 { covariance / variance } else { 0.0 };
    cost_us + slope * (machines as f64 - servers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_whose_cost_grows_becomes_the_limit() {
        let costs = [
            Cost { servers: 4, leader_us: 4.0, others_us: 108.0 },
            Cost { servers: 8, leader_us: 8.0, others_us: 92.0 },
        ];
        assert_eq!(gain(&costs, 5), Gain { expected: 4.0, leader_limit: 20.0 });
        assert_eq!(gain(&costs, 50), Gain { expected: 2.0, leader_limit: 2.0 });
    }
}

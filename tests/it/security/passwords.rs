//! When the password that a server is started with replaces that of the role `postgres`.

use crate::cluster::{Machines, Polling, connect};

const PASSWORDS: [&str; 3] = ["changed", "configured anew", Machines::PASSWORD];

/// Waits until the machine takes logins. Returns the password that lets `postgres` in.
async fn password_of(machines: &Machines, machine: usize) -> &'static str {
    let mut polling = Polling::with_pause_ms(100, 60);
    loop {
        for password in PASSWORDS {
            if connect(machines.config(machine).password(password)).await.is_ok() {
                return password;
            }
        }
        polling.pause(|| format!("no password opens machine {machine}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_changed_password_outlives_a_failover_and_the_return_of_a_server() {
    let mut machines = Machines::on_loopback(&[]);
    (0..3).for_each(|machine| machines.start(machine));
    for machine in 0..3 {
        machines.until(machine, "SELECT true").await;
    }
    let leader = (0..3).find(|machine| machines.leads(*machine)).unwrap();
    let other = (leader + 1) % 3;
    machines.until(other, "ALTER ROLE postgres PASSWORD 'changed'; SELECT true").await;

    machines.take(leader).kill();
    assert_eq!(password_of(&machines, other).await, "changed");
    machines.start(leader);
    assert_eq!(password_of(&machines, leader).await, "changed");

    machines.take(leader).kill();
    password_of(&machines, other).await;
    machines.start_with(leader, &[("SERIATIM_SUPERUSER_PASSWORD", "configured anew")]);
    assert_eq!(password_of(&machines, leader).await, "configured anew");

    machines.take(leader).kill();
    password_of(&machines, other).await;
    machines.start(leader);
    assert_eq!(password_of(&machines, leader).await, "configured anew");

    // Whichever of them leads next, it has the first password in its variable.
    (0..3).for_each(|machine| machines.take(machine).kill());
    (0..3).for_each(|machine| machines.start(machine));
    for machine in 0..3 {
        assert_eq!(password_of(&machines, machine).await, "configured anew");
    }
}

#[tokio::test(flavor = "multi_thread", crate = "crate::watched")]
async fn a_start_sets_the_configured_password_only_if_that_has_changed() {
    let mut machines = Machines::on_loopback(&[]);
    machines.start_as(0, "embedded");
    machines.until(0, "ALTER ROLE postgres PASSWORD 'changed'; SELECT true").await;
    machines.take(0).terminate();
    let first = Machines::PASSWORD;
    for (configured, expected) in [(first, "changed"), ("configured anew", "configured anew"), (first, first)] {
        let server = machines.try_start(0, "embedded", &[("SERIATIM_SUPERUSER_PASSWORD", configured)]).unwrap();
        assert_eq!(password_of(&machines, 0).await, expected);
        server.terminate();
    }
}

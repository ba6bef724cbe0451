//! Writes to the registry, and checks that every acknowledged write survives.
//!
//! Each register (a role's weight, a role's quota, or the maintenance schedule) has one writer,
//! which writes 2, 3, 4, and so on. A write that got no response may have taken effect, or may do
//! so later, because a paused leader still has the request in its socket. A register may therefore
//! contain the last acknowledged value, or any value whose write got no response, but no other.

use crate::client::Client;
use crate::random::Random;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::task::JoinHandle;

/// How long a write may take before it counts as unanswered.
const TIMEOUT: Duration = Duration::from_secs(4);

/// The pause between two writes of one writer.
const PAUSE: Duration = Duration::from_millis(20);

/// The pause after a write that failed.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);

/// How many reads may fail in a row before the check fails.
const ATTEMPTS: u32 = 100;

/// Registers hold numbers. The maintenance schedule stores its number as the start time of a
/// window: this offset in seconds since 1970 (the year 2100), plus the number.
const FAR_SECONDS: u64 = 4_102_444_800;

/// The cluster setting in which a register stores its number: a role's weight, a role's quota, or
/// the maintenance schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Weight,
    Quota,
    Schedule,
}

/// One setting in the registry that the test writes repeatedly, with a record of which writes were
/// acknowledged.
#[derive(Clone, Debug)]
pub struct Register {
    kind: Kind,
    role: String,
    /// The value in the most recent write request for this register.
    sent: u64,
    /// The last value whose write returned 200, or 0 if there is none.
    acknowledged: u64,
    /// Values whose writes failed or were not answered.
    unsure: Vec<u64>,
}

impl Register {
    fn new(kind: Kind, number: usize) -> Register {
        Register {
            kind,
            role: format!("soak{number}"),
            sent: 1,
            acknowledged: 0,
            unsure: Vec::new(),
        }
    }

    fn name(&self) -> String {
        match self.kind {
            Kind::Weight => format!("the weight of {}", self.role),
            Kind::Quota => format!("the quota of {}", self.role),
            Kind::Schedule => String::from("the maintenance schedule"),
        }
    }

    /// Builds the operator API call that sets this register to `value`, for example as a role's
    /// weight or quota limit.
    fn write(&self, value: u64) -> Value {
        let role = &self.role;
        match self.kind {
            Kind::Weight => json!({
                "type": "UPDATE_WEIGHTS",
                "update_weights": { "weight_infos": [{ "role": role, "weight": value }] },
            }),
            Kind::Quota => json!({
                "type": "UPDATE_QUOTA",
                "update_quota": {
                    "quota_configs": [{ "role": role, "limits": { "mem": { "value": value } } }],
                },
            }),
            Kind::Schedule => json!({
                "type": "UPDATE_MAINTENANCE_SCHEDULE",
                "update_maintenance_schedule": { "schedule": { "windows": [{
                    "machine_ids": [{ "hostname": "far.example", "ip": "192.0.2.1" }],
                    "unavailability": {
                        "start": { "nanoseconds": (FAR_SECONDS + value) * 1_000_000_000 },
                    },
                }] } },
            }),
        }
    }

    /// The operator API call that reads this register's value.
    fn read(&self) -> Value {
        match self.kind {
            Kind::Weight => json!({ "type": "GET_WEIGHTS" }),
            Kind::Quota => json!({ "type": "GET_QUOTA" }),
            Kind::Schedule => json!({ "type": "GET_MAINTENANCE_SCHEDULE" }),
        }
    }

    /// The register's value in a response to [`Register::read`]; 0 if it was never set.
    fn found(&self, response: &Value) -> u64 {
        let of_role = |list: &Value| {
            let list = list.as_array().cloned().unwrap_or_default();
            let mut of_role = list.into_iter().filter(|one| one["role"] == *self.role);
            of_role.next().unwrap_or_default()
        };
        let value = match self.kind {
            Kind::Weight => of_role(&response["get_weights"]["weight_infos"])["weight"].as_f64(),
            Kind::Quota => {
                let quota = of_role(&response["get_quota"]["status"]["configs"]);
                quota["limits"]["mem"]["value"].as_f64()
            }
            Kind::Schedule => {
                let schedule = &response["get_maintenance_schedule"]["schedule"];
                let start = &schedule["windows"][0]["unavailability"]["start"]["nanoseconds"];
                let seconds = start.as_u64().map(|start| start / 1_000_000_000);
                seconds.map(|seconds| seconds.saturating_sub(FAR_SECONDS) as f64)
            }
        };
        value.unwrap_or_default() as u64
    }

    /// Checks a value that was read from the registry: it must be the last acknowledged one, or one
    /// whose write was not acknowledged.
    fn judge(&self, found: u64) -> Result<(), String> {
        if found == self.acknowledged || self.unsure.contains(&found) {
            return Ok(());
        }
        Err(format!(
            "{} is {found}, but {} was acknowledged last (writes without an answer: {:?})",
            self.name(),
            self.acknowledged,
            self.unsure
        ))
    }
}

/// The numbers of writes that the test has sent, by outcome, and of the values that it has
/// verified.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub struct Count {
    /// Writes that returned 200.
    pub acknowledged: u64,
    /// The number of writes that were rejected or not answered.
    pub unsure: u64,
    /// Values that were read and compared.
    pub checked: u64,
}

/// What the writers share with the owner of [`Writers`].
#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    count: Mutex<Count>,
    wrong: Mutex<Vec<String>>,
}

impl Shared {
    fn count(&self, change: impl FnOnce(&mut Count)) {
        change(&mut self.count.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// Writers that write until they are stopped.
#[derive(Debug)]
pub struct Writers {
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<Vec<Register>>>,
    client: Client,
    masters: Vec<String>,
}

impl Writers {
    /// Starts `count` writers. Each writes a role's weight and a role's quota; the first one also
    /// writes the maintenance schedule.
    #[must_use]
    pub fn start(client: &Client, masters: &[String], count: usize, seed: u64) -> Writers {
        let client = Client {
            timeout: TIMEOUT,
            ..client.clone()
        };
        let shared = Arc::new(Shared::default());
        let start = |number: usize| {
            let mut registers = vec![
                Register::new(Kind::Weight, number),
                Register::new(Kind::Quota, number),
            ];
            if number == 0 {
                registers.push(Register::new(Kind::Schedule, number));
            }
            let writer = Writer {
                random: Random::new(seed, number as u64),
                client: client.clone(),
                masters: masters.to_vec(),
                shared: Arc::clone(&shared),
            };
            tokio::spawn(writer.run(registers))
        };
        Writers {
            tasks: (0..count).map(start).collect(),
            shared,
            client,
            masters: masters.to_vec(),
        }
    }

    /// The counters of the writes that the writers have made so far.
    #[must_use]
    pub fn count(&self) -> Count {
        let count = self.shared.count.lock();
        *count.unwrap_or_else(PoisonError::into_inner)
    }

    /// Descriptions of the wrong values that were read.
    #[must_use]
    pub fn wrong(&self) -> Vec<String> {
        let wrong = self.shared.wrong.lock();
        wrong.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Stops the writers, and returns what the registry must contain now.
    pub async fn stop(self) -> Written {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut registers = Vec::new();
        for task in self.tasks {
            // A writer never panics. If one did, its registers are not checked.
            registers.extend(task.await.unwrap_or_default());
        }
        Written {
            registers,
            client: self.client,
            masters: self.masters,
        }
    }
}

/// The values that the registry must contain after all writers have stopped.
#[derive(Debug)]
pub struct Written {
    registers: Vec<Register>,
    client: Client,
    masters: Vec<String>,
}

impl Written {
    /// Compares all registers with what the current leader returns.
    ///
    /// # Errors
    /// The first wrong value, or why none could be read.
    pub async fn check(&self) -> Result<usize, String> {
        for register in &self.registers {
            let mut attempts = 0;
            let response = loop {
                let master = &self.masters[attempts as usize % self.masters.len()];
                match call(&self.client, master, &register.read()).await {
                    Ok(response) => break response,
                    Err(why) if attempts == ATTEMPTS => return Err(why),
                    Err(_) => tokio::time::sleep(PAUSE_AFTER_FAILURE).await,
                }
                attempts += 1;
            };
            register.judge(register.found(&response))?;
        }
        Ok(self.registers.len())
    }
}

/// Sends an operator's call to a master. Any status other than 200 is an error.
async fn call(client: &Client, master: &str, body: &Value) -> Result<Value, String> {
    match client.post(master, "/api/v1", body).await {
        Ok(response) if response.status == 200 => Ok(response.json()),
        Ok(response) => {
            let why = String::from_utf8_lossy(&response.body).into_owned();
            Err(format!("{master} answers {}: {why}", response.status))
        }
        Err(error) => Err(error.to_string()),
    }
}

struct Writer {
    random: Random,
    client: Client,
    masters: Vec<String>,
    shared: Arc<Shared>,
}

impl Writer {
    async fn run(mut self, mut registers: Vec<Register>) -> Vec<Register> {
        while !self.shared.stop.load(Ordering::Relaxed) {
            for register in &mut registers {
                let pause = match self.write(register).await {
                    Ok(()) => PAUSE,
                    Err(()) => PAUSE_AFTER_FAILURE,
                };
                tokio::time::sleep(pause).await;
            }
        }
        registers
    }

    /// Writes the next value, and reads it back. Both requests go to a random master.
    async fn write(&mut self, register: &mut Register) -> Result<(), ()> {
        register.sent += 1;
        let value = register.sent;
        let master = self.random.pick(&self.masters).clone();
        let written = call(&self.client, &master, &register.write(value)).await;
        if written.is_err() {
            register.unsure.push(value);
            self.shared.count(|count| count.unsure += 1);
            return Err(());
        }
        register.acknowledged = value;
        self.shared.count(|count| count.acknowledged += 1);
        let master = self.random.pick(&self.masters).clone();
        let read = call(&self.client, &master, &register.read()).await;
        let found = register.found(&read.map_err(|_| ())?);
        self.shared.count(|count| count.checked += 1);
        if let Err(why) = register.judge(found) {
            let mut wrong = self.shared.wrong.lock();
            let wrong = wrong.as_mut().unwrap_or_else(|error| error.get_mut());
            wrong.push(format!("{why}; read through {master}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_register_shows_its_last_acknowledged_value_or_an_unanswered_one() {
        let mut register = Register::new(Kind::Weight, 1);
        register.judge(0).unwrap();
        register.acknowledged = 7;
        register.unsure.push(5);
        register.judge(7).unwrap();
        register.judge(5).unwrap();
        register.judge(6).unwrap_err();
        register.judge(0).unwrap_err();
    }
}

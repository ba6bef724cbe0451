//! Parses the text form of tasks that a user wants to run.

use super::size::{is_doubtful, parse_cpus, parse_mib};
use super::texts;
use crate::InvalidValue;
use crate::cluster::roles::ANY;
use crate::cluster::{Constraint, Demand, ModelNames};
use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::str::FromStr;
use tepui_core::placement::{Dimension, Shape};
use tepui_core::resources::written;

/// The largest number that is accepted when a task shape is parsed from text.
const NUMBER_MAX: f64 = 1e12;

/// A shape, and how many tasks of it are wanted.
///
/// The text form is `cpus=1500m,mem=2Gi,disk=100,ports=1,gpus=0.5`. Optional parts are `model=A|B`,
/// `role=web`, `app=shop`, `constraint=hostname:UNIQUE` (more than once) and `count=10`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// The resources that each task requests. The GPU models are in [`Wanted::models`].
    pub shape: Shape,
    /// The names of the accepted GPU models, `A|B`; empty for any.
    pub models: String,
    /// The role of the tasks. If empty, the caller's default role applies, such as the value of
    /// `--role` in `plan fit`.
    pub role: Arc<str>,
    /// The application of which the tasks are instances; empty if there is none.
    pub application: Arc<str>,
    /// The constraints of the application. If empty, the application keeps the constraints that it
    /// already has in the cluster.
    pub constraints: Vec<Constraint>,
    /// How many tasks are wanted; `None` for as many as fit.
    pub count: Option<i64>,
}

impl Wanted {
    /// Formats the wanted tasks as the value of a command-line flag, including `count=N` if a count
    /// is set.
    #[must_use]
    pub fn flag_with_count(&self) -> String {
        match self.count {
            Some(count) => format!("{},count={count}", self.flag()),
            None => self.flag(),
        }
    }

    /// A copy of the wanted tasks without role, application and constraints.
    #[must_use]
    pub fn without_rules(&self) -> Wanted {
        Wanted {
            shape: self.shape,
            models: self.models.clone(),
            count: self.count,
            ..Wanted::default()
        }
    }

    /// The shape of each task, for commands that ignore roles, applications and constraints.
    ///
    /// # Errors
    /// If the user gave any of these, or if there are too many GPU models.
    pub fn only_shape(&self, models: &mut ModelNames) -> Result<Shape, InvalidValue> {
        let plain = self.without_rules();
        if *self != plain {
            return Err(InvalidValue::UnsupportedRules {
                given: self.flag(),
                plain: plain.flag(),
            });
        }
        Ok(self.demand(models, "")?.shape)
    }

    /// The text form of one task, to use as the value of a flag.
    #[must_use]
    pub fn flag(&self) -> String {
        let shape = &self.shape;
        let is_small = is_doubtful(shape.cpu_milli, shape.memory_mib);
        let amounts = [
            ("cpus", shape.cpu_milli as f64 / 1000.0),
            (
                "mem",
                if is_small {
                    0.0
                } else {
                    shape.memory_mib as f64
                },
            ),
            ("disk", shape.disk_mib as f64),
            ("ports", shape.ports as f64),
            ("gpus", Dimension::Gpu.shown(shape.gpu_milli_total())),
        ];
        let amounts = amounts.iter().filter(|(_, amount)| *amount > 0.0);
        let mut parts: Vec<String> = amounts.map(|(name, n)| format!("{name}={n}")).collect();
        if is_small {
            // Write the unit explicitly: the parser rejects such a small number without a unit,
            // because the user may have meant GiB.
            parts.push(format!("mem={}MB", shape.memory_mib));
        }
        if !self.models.is_empty() {
            parts.push(format!("model={}", self.models));
        }
        if !["", ANY].contains(&&*self.role) {
            parts.push(format!("role={}", self.role));
        }
        if !self.application.is_empty() {
            parts.push(format!("app={}", self.application));
        }
        let constraints = self.constraints.iter();
        parts.extend(constraints.map(|constraint| format!("constraint={constraint}")));
        parts.join(",")
    }

    /// The demand of each task. Tasks without a role get `role`.
    ///
    /// # Errors
    /// If there are too many GPU models.
    pub fn demand(&self, models: &mut ModelNames, role: &str) -> Result<Demand, InvalidValue> {
        let role = match &*self.role {
            "" => Arc::from(role),
            _ => Arc::clone(&self.role),
        };
        Ok(Demand {
            shape: Shape {
                models: models.bits(&self.models)?,
                ..self.shape
            },
            role,
            application: Arc::clone(&self.application),
        })
    }

    fn read_part(&mut self, name: &str, text: &str) -> Result<(), String> {
        match name {
            "model" => self.models = text.to_owned(),
            "role" => self.role = texts::role(text).map_err(|error| error.to_string())?,
            "app" => self.application = Arc::from(text),
            "constraint" => {
                let constraint = text.parse::<Constraint>();
                self.constraints
                    .push(constraint.map_err(|error| error.to_string())?);
            }
            _ => self.read_amount(name, text)?,
        }
        Ok(())
    }

    fn read_amount(&mut self, name: &str, text: &str) -> Result<(), String> {
        let part = format!("{name}={text}");
        let wrong = || no_part(&part);
        let value = match name {
            "cpus" => parse_cpus(text),
            "mem" | "disk" => parse_mib(text),
            _ => text.parse::<f64>().ok(),
        };
        let value = value.ok_or_else(wrong)?;
        if !(0.0..=NUMBER_MAX).contains(&value) {
            return Err(format!("'{part}' is too small or too large"));
        }
        let whole = libm::ceil(value) as i64;
        let milli = libm::round(value * 1000.0) as i64;
        let shape = &mut self.shape;
        match name {
            "cpus" => shape.cpu_milli = milli,
            "mem" => shape.memory_mib = whole,
            "disk" => shape.disk_mib = whole,
            "ports" => shape.ports = whole,
            "gpus" if milli > 0 && milli < 1000 => {
                shape.gpus = 1;
                shape.gpu_milli = milli as i32;
            }
            "gpus" if milli % 1000 == 0 && milli <= 16_000 => {
                shape.gpus = (milli / 1000) as u32;
                shape.gpu_milli = if milli > 0 { 1000 } else { 0 };
            }
            "gpus" => {
                return Err(format!(
                    "'{part}': a part of one GPU, or up to 16 whole ones"
                ));
            }
            "count" => self.count = Some(whole),
            _ => return Err(wrong()),
        }
        Ok(())
    }
}

fn no_part(part: &str) -> String {
    format!("'{part}' is not a part of a shape: write cpus=1.5,mem=2GB,count=10")
}

impl FromStr for Wanted {
    type Err = String;

    fn from_str(text: &str) -> Result<Wanted, String> {
        let mut wanted = Wanted::default();
        let mut has_unit = false;
        for part in written::parts(text) {
            let value = part.value.ok_or_else(|| no_part(part.text))?;
            wanted.read_part(part.name, value)?;
            has_unit |= part.name == "mem" && value.parse::<f64>().is_err();
        }
        let Shape {
            cpu_milli,
            memory_mib,
            ..
        } = wanted.shape;
        if is_doubtful(cpu_milli, memory_mib) && !has_unit {
            return Err(format!(
                "mem={memory_mib} is only {memory_mib} MiB: write mem={memory_mib}GB, or \
                 mem={memory_mib}MB if that is meant"
            ));
        }
        if wanted.shape == Shape::default() {
            let text = "a shape that requests nothing fits any number of times: specify cpus, mem \
                     or gpus";
            return Err(text.to_owned());
        }
        Ok(wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shapes_are_read() {
        let wanted: Wanted = "cpus=1.5,mem=2048,gpus=0.25,count=3".parse().unwrap();
        assert_eq!(wanted.count, Some(3));
        assert_eq!(wanted.shape.cpu_milli, 1500);
        assert_eq!((wanted.shape.gpus, wanted.shape.gpu_milli), (1, 250));
        let small: Wanted = "cpus=2,mem=8MB".parse().unwrap();
        assert_eq!(small.flag().parse(), Ok(small));
        assert_eq!("gpus=4".parse::<Wanted>().unwrap().shape.gpus, 4);
        let text = "cpus=1,role=a/b,app=shop,constraint=hostname:UNIQUE,constraint=rack:MAX_PER:2";
        let wanted: Wanted = text.parse().unwrap();
        assert_eq!((&*wanted.role, &*wanted.application), ("a/b", "shop"));
        assert_eq!(wanted.constraints.len(), 2);
        assert_eq!(wanted.flag().parse(), Ok(wanted));
        for bad in [
            "",
            "cpus",
            "cpus=x",
            "gpus=1.5",
            "gpus=17",
            "mem=-1",
            "core=1",
            "count=3",
            "cpus=1,role=a b",
            "cpus=1,constraint=rack",
            "cpus=2,mem=8",
            "mem=8XB",
        ] {
            assert!(bad.parse::<Wanted>().is_err(), "{bad}");
        }
    }
}

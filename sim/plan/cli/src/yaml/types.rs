//! Reads the types of machines that can be bought, and how a workload grows.

use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use tepui_core::placement::{Capacity, GPUS_MAX, Models};
use tepui_plan::PlanError;
use tepui_plan::cluster::{ModelNames, Snapshot};
use tepui_plan::grow::{MachineType, Moment};
use tepui_plan::input::Platform;
use tepui_plan::input::files::{parse_growth, parse_types};
use tepui_plan::input::size::{is_doubtful, parse_cpus, parse_mib};
use tepui_plan::input::texts;
use tepui_plan_readers::{Document, read_prices};

/// The largest amount of a resource that a machine type can have.
const AMOUNT_MAX: f64 = texts::AMOUNT_MAX as f64;

/// The highest price of one machine.
const PRICE_MAX: f64 = 1e9;

/// The maximum number of machine types. One region of a cloud provider has about a thousand.
const TYPES_MAX: usize = 2000;

/// The largest factor by which a workload can grow.
const FACTOR_MAX: f64 = 1000.0;

/// A YAML file that lists the types of machines that can be bought.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TypesFile {
    types: Vec<TypeEntry>,
}

/// One machine type, as it is written in the YAML file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct TypeEntry {
    name: String,
    #[serde(default)]
    cpus: Size,
    #[serde(default)]
    mem: Size,
    #[serde(default)]
    disk: Size,
    #[serde(default)]
    ports: f64,
    #[serde(default)]
    gpus: f64,
    #[serde(default)]
    model: Option<String>,
    price: f64,
    #[serde(default)]
    max: Option<usize>,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
}

/// A number of cpus or of MiB, or a string with a unit such as `192GB`.
#[derive(Deserialize)]
#[serde(untagged)]
enum Size {
    Plain(f64),
    Text(String),
}

impl Default for Size {
    fn default() -> Size {
        Size::Plain(0.0)
    }
}

impl Size {
    fn amount(&self, parse: fn(&str) -> Option<f64>, example: &str) -> Result<f64, String> {
        match self {
            Size::Plain(amount) => Ok(*amount),
            Size::Text(text) => {
                parse(text).ok_or(format!("'{text}' is not an amount: write {example}"))
            }
        }
    }
}

/// Reads machine types from a cloud's price list, from YAML with a list `types`, or from a list
/// with columns like those of `--nodes`. New GPU models are added to the snapshot, and assumptions
/// to `warnings`.
///
/// # Errors
/// If the file is invalid. The error names the line or the type.
pub fn read_types(
    path: &Path,
    snapshot: &mut Snapshot,
    platform: Platform,
    warnings: &mut Vec<String>,
) -> Result<Vec<MachineType>, PlanError> {
    let document = Document::read(path).map_err(|error| match error {
        PlanError::File { source, .. } if source.kind() == ErrorKind::NotFound => {
            PlanError::Mismatch(format!(
                "{}: there is no such file. List in it what can be bought:\n\n  types:\n  \
             - {{name: small, cpus: 16, mem: 64GB, price: 800}}\n  \
             - {{name: large, cpus: 64, mem: 512GB, price: 4000}}",
                path.display()
            ))
        }
        error => error,
    })?;
    let mut models = ModelNames(snapshot.models.clone());
    let is_yaml = match path.extension().and_then(|extension| extension.to_str()) {
        Some("yaml" | "yml") => true,
        Some("csv") => false,
        _ => document.is_json() || document.has_key("types") || document.head().contains("types:"),
    };
    let types = match read_prices(&document, &mut models)? {
        Some((mut types, note)) => {
            warnings.push(note);
            warnings.extend(super::cloud::keep_usable(
                &mut types,
                &snapshot.machines,
                platform,
            ));
            warnings.extend(equip(&mut types, snapshot));
            types
        }
        None if is_yaml => written(path, document.text(), &mut models)?,
        None => listed(&document, &mut models)?,
    };
    snapshot.models = models.0;
    if types.is_empty() || types.len() > TYPES_MAX {
        let problem = format!("there must be 1 to {TYPES_MAX} types, not {}", types.len());
        return Err(wrong(path, &problem));
    }
    Ok(types)
}

/// Adds disk and ports to the machine types from a cloud's price list, which has neither. Otherwise
/// a task that needs disk or ports would fit on no type.
fn equip(types: &mut [MachineType], snapshot: &Snapshot) -> Option<String> {
    let present = || snapshot.machines.iter().map(|one| one.capacity);
    let disk = present().map(|one| one.disk_mib).max()?;
    let ports = present().map(|one| one.ports).max()?;
    for one in types {
        (one.capacity.disk_mib, one.capacity.ports) = (disk, ports);
    }
    let text = "each type gets the most disk that an existing machine has, at no price.";
    (disk > 0).then(|| text.to_owned())
}

fn listed(document: &Document, models: &mut ModelNames) -> Result<Vec<MachineType>, PlanError> {
    let types = parse_types(document.list(), models)?
        .into_iter()
        .map(|(machine, most)| MachineType {
            name: machine.name,
            capacity: machine.capacity,
            attributes: machine.attributes,
            price_milli: machine.price_milli.unwrap_or(0),
            most,
        });
    Ok(types.collect())
}

fn written(
    path: &Path,
    text: &str,
    models: &mut ModelNames,
) -> Result<Vec<MachineType>, PlanError> {
    let file: TypesFile = super::parse_file(&path.display().to_string(), text)?;
    let mut names = BTreeSet::new();
    let mut types = Vec::new();
    for entry in file.types {
        let problem = |text: &str| wrong(path, &format!("type '{}': {text}", entry.name));
        if entry.name.is_empty() || !names.insert(entry.name.clone()) {
            return Err(problem("each type must have a unique name"));
        }
        types.push(entry.machine_type(models).map_err(|text| problem(&text))?);
    }
    Ok(types)
}

fn wrong(path: &Path, problem: &str) -> PlanError {
    PlanError::Mismatch(format!("{}: {problem}", path.display()))
}

impl TypeEntry {
    fn machine_type(&self, models: &mut ModelNames) -> Result<MachineType, String> {
        let amount = |name: &str, value: f64, milli: f64, most: f64| {
            let scaled = value * milli;
            if !(0.0..=most).contains(&value) || (scaled - scaled.round()).abs() > 1e-6 {
                let whole = if milli > 1.0 {
                    "a number with at most 3 decimals"
                } else {
                    "a whole number"
                };
                return Err(format!(
                    "{name} is {value}: it must be {whole} from 0 to {most}"
                ));
            }
            Ok(scaled.round() as i64)
        };
        let gpus = amount("gpus", self.gpus, 1.0, GPUS_MAX as f64)? as usize;
        let model = match self.model.as_deref() {
            None | Some("") => Models::default(),
            Some(name) => models.bit(name).map_err(|error| error.to_string())?,
        };
        let cpus = self.cpus.amount(parse_cpus, "4 or 3920m")?;
        let cpu_milli = amount("cpus", cpus, 1000.0, AMOUNT_MAX / 1000.0)?;
        let memory_mib = amount("mem", self.mem.amount(parse_mib, "192GB")?, 1.0, AMOUNT_MAX)?;
        if is_doubtful(cpu_milli, memory_mib) && matches!(self.mem, Size::Plain(_)) {
            return Err(format!(
                "mem is only {memory_mib} MiB: write {memory_mib}GB if that is meant"
            ));
        }
        Ok(MachineType {
            name: self.name.clone(),
            capacity: Capacity {
                cpu_milli,
                memory_mib,
                disk_mib: amount(
                    "disk",
                    self.disk.amount(parse_mib, "192GB")?,
                    1.0,
                    AMOUNT_MAX,
                )?,
                ports: amount("ports", self.ports, 1.0, 65_536.0)?,
                gpus,
                model,
            },
            attributes: self.attributes.clone(),
            price_milli: amount("price", self.price, 1000.0, PRICE_MAX)?,
            most: self.max,
        })
    }
}

/// Parses how a workload grows: a list such as `0%,20%,100%`, or the name of a file with the
/// columns `when` and `factor`.
///
/// # Errors
/// If a value or the file is invalid.
pub fn read_growth(text: &str) -> Result<Vec<Moment>, PlanError> {
    let bad = |problem: String| PlanError::Mismatch(format!("--growth: {problem}"));
    let rows: Vec<(String, f64)> = if text.contains('%') {
        let one = |part: &str| {
            let part = part.trim();
            let percent = part
                .strip_suffix('%')
                .and_then(|number| number.parse::<f64>().ok())
                .ok_or_else(|| {
                    bad(format!(
                        "'{part}' is not a percentage: write 0%,20%,100%, or name a file"
                    ))
                });
            percent.map(|percent| (part.to_owned(), 1.0 + percent / 100.0))
        };
        text.split(',').map(one).collect::<Result<_, PlanError>>()?
    } else {
        if text.parse::<f64>().is_ok() {
            return Err(bad(format!("write {text}%, or name a file")));
        }
        parse_growth(Document::read(Path::new(text))?.list())?
    };
    if rows.is_empty() {
        return Err(bad("there is no moment in it".to_owned()));
    }
    let moment = |(when, factor): (String, f64)| {
        if !(0.0..=FACTOR_MAX).contains(&factor) {
            return Err(bad(format!(
                "{when}: {factor} times is not from 0 to {FACTOR_MAX}"
            )));
        }
        Ok(Moment {
            when,
            factor_milli: (factor * 1000.0).round() as i64,
        })
    };
    rows.into_iter().map(moment).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn types(name: &str, text: &str) -> Result<Vec<MachineType>, String> {
        let directory = std::env::temp_dir().join(format!("tepui-types-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        let path = directory.join(name);
        std::fs::write(&path, text).unwrap();
        let mut snapshot = Snapshot {
            models: vec!["T4".to_owned()],
            ..Snapshot::default()
        };
        let read = read_types(&path, &mut snapshot, Platform::Tepui, &mut Vec::new())
            .map_err(|error| error.to_string());
        std::fs::remove_file(&path).unwrap();
        read
    }

    #[test]
    fn both_forms_say_the_same() {
        let yaml = "types:\n- {name: a, cpus: 1.5, mem: 2048, price: 0.25}\n\
                    - {name: b, cpus: 8, gpus: 2, model: T4, price: 3, max: 4}\n";
        let csv = "name,cpus,mem,gpus,model,price,max\na,1.5,2048,0,,0.25,\nb,8,0,2,T4,3,4\n";
        let read = types("good.yaml", yaml).unwrap();
        assert_eq!(types("good.csv", csv).unwrap(), read);
        assert_eq!(
            (read[0].capacity.cpu_milli, read[0].price_milli),
            (1500, 250)
        );
        let other = "Model;CPU Cores;Memory (GB);GPUs;gpu_model;Price;Max\n\
                     a;1,5;2;0;;0,25;\nb;8;0;2;T4;3;4\n";
        let with_units = yaml.replace("1.5, mem: 2048", "1500m, mem: 2GB");
        assert_eq!(types("no ending", yaml).unwrap(), read);
        assert_eq!(types("tabs.TXT", &csv.replace(',', "\t")).unwrap(), read);
        assert_eq!(types("units.yaml", &with_units).unwrap(), read);
        assert_eq!(types("other.csv", other).unwrap(), read);
        assert_eq!((read[1].most, read[1].capacity.model), (Some(4), Models(1)));
    }

    #[test]
    fn what_is_wrong_is_said() {
        for (text, wanted) in [
            ("types: []", "1 to 2000 types"),
            (
                "types:\n- {name: a, cpus: 32, mem: 192, price: 1}",
                "write 192GB",
            ),
            ("types:\n- {name: a, price: 1, cpu: 2}", "cpu"),
            ("types:\n- {name: a, price: -1}", "type 'a': price"),
            ("types:\n- {name: a, price: 1, gpus: 17}", "type 'a': gpus"),
            (
                "types:\n- {name: a, price: 1}\n- {name: a, price: 1}",
                "a unique name",
            ),
        ] {
            let error = types("bad.yaml", text).unwrap_err();
            assert!(error.contains(wanted), "{error}");
        }
        let error = types("bad.csv", "name,cpus,mem,price\na,1,2048,x\n").unwrap_err();
        assert!(error.contains("line 2"), "{error}");
    }

    #[test]
    fn growth_is_read() {
        let factors = |text: &str| {
            let moments = read_growth(text).map_err(|error| error.to_string())?;
            Ok::<Vec<i64>, String>(moments.iter().map(|moment| moment.factor_milli).collect())
        };
        assert_eq!(factors("0%, 20%,-50%").unwrap(), [1000, 1200, 500]);
        for bad in ["20%,x", "-200%", "no such file"] {
            assert!(factors(bad).is_err(), "{bad}");
        }
    }
}

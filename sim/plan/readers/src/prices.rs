//! Reads the price lists of clouds as types of machines: those of AWS itself, and the catalogues
//! of Vantage and SkyPilot, which cover AWS, Azure and Google Cloud.

use crate::Document;
use crate::architecture::{ARCHITECTURE, of_type};
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::placement::{Capacity, GPUS_MAX};
use tepui_core::words::counted;
use tepui_plan::PlanError;
use tepui_plan::cluster::{ModelNames, some_of};
use tepui_plan::grow::MachineType;
use tepui_plan::input::files::Grid;
use tepui_plan::input::size::{parse_mib, split_unit};

/// This constant and the following ones list the accepted headers of one column of a price list,
/// separated by `|`. The preferred header comes first.
const NAME: &str = "API Name|Instance Type|InstanceType";
const CPUS: &str = "vCPUs|vCPU";
const MEMORY: &str = "Instance Memory|MemoryGiB|Memory";
const PRICE: &str = "PricePerUnit|On Demand|Linux On Demand cost|Price";
const GPUS: &str = "GPUs|GPU|AcceleratorCount";
const MODEL: &str = "GPU model|AcceleratorName";
const REGION: &str = "Region Code|Region|Location";

/// A list counts as a cloud's price list only if it has one of these columns. The other column
/// names are not enough, because a user's own list may have them too.
const MARKS: &str = "API Name|PricePerUnit|AcceleratorCount";

/// Columns in which AWS lists variants of a type, each with its usual value. AWS has one line for
/// each combination. If the usual value occurs in a column, only the lines with that value are
/// used.
const USUAL: [(&str, &str); 8] = [
    ("TermType", "OnDemand"),
    ("Operating System", "Linux"),
    ("Tenancy", "Shared"),
    ("Pre Installed S/W", "NA"),
    ("CapacityStatus", "Used"),
    ("MarketOption", "OnDemand"),
    ("Location Type", "AWS Region"),
    ("Unit", "Hrs"),
];

fn score(names: &[&str]) -> usize {
    let has = |wanted: &str| wanted.split('|').any(|name| names.contains(&name));
    // A column `max` shows that this is a user's own list. It must not be read as a cloud's price
    // list, because that would ignore the limit.
    usize::from(has(MARKS) && has(NAME) && !has("max|Max"))
}

/// The types in a cloud's price list, and a note on how it was read. `None` for other documents.
/// The types have neither disk nor ports. Their only attribute is [`ARCHITECTURE`].
///
/// # Errors
/// If the list lacks sizes or prices, or has several prices for one type.
pub fn read_prices(
    document: &Document,
    models: &mut ModelNames,
) -> Result<Option<(Vec<MachineType>, String)>, PlanError> {
    refuse_clouds_json(document)?;
    if document.is_json() || Grid::score(document.head(), &score) == 0 {
        return Ok(None);
    }
    let mut grid = Grid::find(document.list(), &score)?;
    let header = grid.header.clone();
    let column = |names: &str| {
        let mut names = names.split('|');
        names.find_map(|name| header.iter().position(|one| one == name))
    };
    if let Some(names) = [CPUS, MEMORY, PRICE]
        .iter()
        .find(|one| column(one).is_none())
    {
        let names = names.replace('|', "' or '");
        return Err(document.wrong_at(grid.line, format!("it has no column '{names}'")));
    }
    let mut chosen = vec![header[column(PRICE).expect("it was checked")].to_owned()];
    for (name, usual) in USUAL {
        let Some(at) = column(name) else { continue };
        if grid.rows.iter().any(|row| row.cells.get(at) == Some(usual)) {
            grid.rows.retain(|row| row.cells.get(at) == Some(usual));
            chosen.push(format!("{name} {usual}"));
        }
    }
    let columns = [NAME, CPUS, MEMORY, PRICE, GPUS, MODEL, REGION].map(column);
    let mut types = BTreeMap::new();
    let mut skipped = BTreeSet::new();
    let mut first_region = None;
    let mut has_loose_gpus = false;
    let rows = grid.rows.iter();
    let mut prices = rows.filter_map(|row| row.cells.get(columns[3]?));
    let has_commas = prices.any(has_decimal_comma);
    for row in &grid.rows {
        let cells = columns.map(|at| at.and_then(|at| row.cells.get(at)).unwrap_or_default());
        let name = cells[0];
        let region = cells[6];
        let wrong = |why: String| document.wrong_at(row.line, why);
        let Some(new) = machine_type(cells, has_commas, models).map_err(wrong)? else {
            skipped.extend((!name.is_empty()).then_some(name));
            has_loose_gpus |= name.is_empty() && !cells[5].is_empty();
            continue;
        };
        let first = *first_region.get_or_insert(region);
        if region != first {
            let why = format!("it has prices for {first} and {region}: keep the lines of one");
            return Err(wrong(why));
        }
        let (line, known) = types.entry(name).or_insert((row.line, new.clone()));
        if (known.price_milli, known.capacity) != (new.price_milli, new.capacity) {
            let why = format!("{name} has another price or size on line {line}: keep one of them");
            return Err(wrong(why));
        }
    }
    let mut note = format!(
        "{}: {} by {}. Prices are rounded to 0.001, and all cpus count as equal, also those \
         that are shared.",
        document.name,
        counted(&types.len(), "type"),
        chosen.join(", ")
    );
    let skipped = Vec::from_iter(skipped.into_iter().filter(|one| !types.contains_key(one)));
    note += &left_out(&skipped, has_loose_gpus);
    if types.is_empty() {
        return Err(PlanError::Mismatch(note));
    }
    let types = types.into_values().map(|(_, one)| one).collect();
    Ok(Some((types, note)))
}

/// Sentences for the user about the lines of the price list that were left out.
fn left_out(skipped: &[&str], has_loose_gpus: bool) -> String {
    let mut note = String::new();
    if !skipped.is_empty() {
        let names = some_of(skipped);
        note +=
            &format!(" Left out, without a price, a size or 0 to {GPUS_MAX} whole GPUs: {names}.");
    }
    if has_loose_gpus {
        note += " GPUs on lines without a type are left out, so a type that comes with them has \
                 neither them nor their price.";
    }
    note
}

fn refuse_clouds_json(document: &Document) -> Result<(), PlanError> {
    let of_clouds = ["InstanceTypes", "numberOfCores", "guestCpus", "retailPrice"];
    if document.is_json() && of_clouds.iter().any(|key| document.has_key(key)) {
        return Err(document.wrong(
            "this answer of a cloud has sizes or prices, but not both: use the CSV of AWS' price \
             list or of instances.vantage.sh, or a list with name, cpus, mem_gb and price",
        ));
    }
    Ok(())
}

/// Whether the number has a comma that must be a decimal comma, because it cannot be a thousands
/// separator.
fn has_decimal_comma(text: &str) -> bool {
    let digits = split_unit(text).1;
    let whole = digits.split('.').next().unwrap_or_default();
    digits.starts_with("0,") || whole.split(',').skip(1).any(|group| group.len() != 3)
}

/// Parses one line of a price list into a machine type. Returns `None` if the type cannot be bought
/// or used for planning. `has_commas` is set if the list's prices have decimal commas.
fn machine_type(
    cells: [&str; 7],
    has_commas: bool,
    models: &mut ModelNames,
) -> Result<Option<MachineType>, String> {
    let [name, cpus, memory, price, gpus, model, _] = cells;
    let number = |text: &str| {
        // A spreadsheet with decimal commas reformats plain numbers, but leaves text such as `1,952
        // GiB` unchanged. There the comma still separates thousands.
        let (_, digits, unit) = split_unit(text);
        let is_decimal =
            has_decimal_comma(text) || has_commas && (unit.is_empty() || text == price);
        let number = digits.replace(',', if is_decimal { "." } else { "" });
        let number = number.parse::<f64>().ok();
        number.filter(|number| *number > 0.0 && *number <= 1e9)
    };
    // All of these lists count in GiB where a cell has no unit.
    let unit = Some(split_unit(memory).2).filter(|unit| !unit.is_empty());
    let mib = number(memory).and_then(|size| parse_mib(&format!("{size}{}", unit.unwrap_or("G"))));
    let (Some(cpus), Some(mib), Some(price)) = (number(cpus), mib, number(price)) else {
        return Ok(None);
    };
    // Azure's cells are like `8X V100`, and `1/6X A10` for a part of a GPU.
    let count = number(gpus).unwrap_or(0.0);
    let after = split_unit(gpus).2;
    let is_whole = count.fract() == 0.0 && !after.starts_with('/');
    if name.is_empty() || !is_whole || count > GPUS_MAX as f64 || mib > 1e9 {
        return Ok(None);
    }
    let mut capacity = Capacity {
        cpu_milli: (cpus * 1000.0).round() as i64,
        memory_mib: mib as i64,
        gpus: count as usize,
        ..Capacity::default()
    };
    let model = after.strip_prefix(['X', 'x']).map_or(model, str::trim);
    if capacity.gpus > 0 && !model.is_empty() {
        capacity.model = models.bit(model).map_err(|error| error.to_string())?;
    }
    Ok(Some(MachineType {
        name: name.to_owned(),
        capacity,
        attributes: BTreeMap::from([(ARCHITECTURE.to_owned(), of_type(name).to_owned())]),
        price_milli: ((price * 1000.0).round() as i64).max(1),
        most: None,
    }))
}

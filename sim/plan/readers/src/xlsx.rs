//! Converts one sheet of an Excel workbook to tab-separated text.
//!
//! Line numbers in the text match the sheet's row numbers. A formula is replaced by the result that
//! was saved with it. A cell that is merged with the cells below it is repeated in each of their
//! rows. Rows that a filter hides are read too.

use calamine::{DataRef, Reader, SheetType, SheetVisible, Xlsx};
use flate2::bufread::DeflateDecoder;
use std::collections::BTreeMap;
use std::io::{self, Cursor, Read};
use std::path::Path;
use tepui_plan::input::files::{UNCALCULATED, is_list};

/// The maximum uncompressed size of a workbook, and the maximum size of the text generated from a
/// sheet.
const BYTES_MAX: usize = 128 << 20;

/// The maximum number of files in a workbook's zip archive, and also the maximum number of its
/// sheets.
const PARTS_MAX: usize = 4096;

/// The maximum number of cells in the sheets that are read from a workbook.
const CELLS_MAX: usize = 2_000_000;

/// The beginning of a zip archive, and of each file in it.
const ZIP: &[u8] = b"PK\x03\x04";

/// The beginning of an `.xls` file, and of an encrypted workbook.
const COMPOUND: &[u8] = b"\xd0\xcf\x11\xe0";

const ADVICE: &str = "save it as .xlsx without a password, or as 'CSV UTF-8'";

type Workbook<'a> = Xlsx<Cursor<&'a [u8]>>;

/// Splits `hosts.xlsx#Sheet` into the file and the sheet name, unless a file with that exact name
/// exists.
pub(crate) fn file_and_sheet(path: &Path) -> (&Path, Option<&str>) {
    let split = path.to_str().and_then(|text| {
        let lower = text.to_ascii_lowercase();
        let end = lower.find(".xlsx#").or(lower.find(".xlsm#"))? + ".xlsx".len();
        Some((Path::new(&text[..end]), Some(&text[end + 1..])))
    });
    match split {
        Some(split) if !path.exists() => split,
        _ => (path, None),
    }
}

pub(crate) fn is_workbook(bytes: &[u8]) -> bool {
    bytes.starts_with(ZIP) || bytes.starts_with(COMPOUND)
}

/// Converts the sheet named `sheet` to text. If `sheet` is `None`, uses the only visible sheet that
/// contains a list. Also returns the name of the sheet if the workbook has several.
pub(crate) fn to_list(
    file: &str,
    bytes: &[u8],
    sheet: Option<&str>,
) -> Result<(String, Option<String>), String> {
    if bytes.starts_with(COMPOUND) {
        return Err(format!(
            "this is an old .xls file, or is encrypted: {ADVICE}"
        ));
    }
    // OpenDocument begins with a file of this name.
    if bytes.get(30..38) == Some(b"mimetype") {
        return Err(format!("this is an OpenDocument (.ods) file: {ADVICE}"));
    }
    check_unpacked(bytes)?;
    let mut book = Xlsx::new(Cursor::new(bytes)).map_err(unreadable)?;
    let sheets = book.sheets_metadata().to_vec();
    let is_wanted = |one: &&calamine::Sheet| match sheet {
        Some(name) => one.name.to_lowercase() == name.to_lowercase(),
        None => one.visible == SheetVisible::Visible && one.typ == SheetType::WorkSheet,
    };
    if sheets.len() > PARTS_MAX {
        return Err(over(PARTS_MAX, "sheets"));
    }
    let mut lists = Vec::new();
    let mut left = Left {
        cells: CELLS_MAX,
        bytes: BYTES_MAX,
    };
    for one in sheets.iter().filter(is_wanted) {
        lists.push((&one.name, list(&mut book, &one.name, &mut left)?));
    }
    lists.retain(|(_, text)| sheet.is_some() || !text.is_empty());
    if lists.iter().any(|(_, text)| is_list(text)) {
        lists.retain(|(_, text)| is_list(text));
    }
    let mut names: Vec<&String> = lists.iter().map(|(name, _)| *name).collect();
    let why = match (lists.pop(), sheet) {
        (Some((name, text)), _) if lists.is_empty() => {
            return Ok((text, (sheets.len() > 1).then(|| name.clone())));
        }
        (Some(_), _) => "which sheet is meant?".to_owned(),
        (None, Some(name)) => format!("there is no sheet '{name}'."),
        (None, None) => "no visible sheet has any cells.".to_owned(),
    };
    if names.is_empty() {
        names.extend(sheets.iter().map(|one| &one.name));
    }
    let names: Vec<String> = names
        .iter()
        .map(|name| format!("\n  '{file}#{name}'"))
        .collect();
    Err(format!("{why} Name one of these:{}", names.concat()))
}

fn unreadable(error: impl std::fmt::Display) -> String {
    format!("this is a damaged workbook, or another kind of archive ({error}): {ADVICE}")
}

fn over(limit: usize, what: &str) -> String {
    format!("the workbook is over the limit of {limit} {what}: save the sheet as 'CSV UTF-8'")
}

/// Checks the uncompressed size of the workbook by decompressing each file and discarding the data.
/// The sizes that an archive declares cannot be trusted.
fn check_unpacked(bytes: &[u8]) -> Result<(), String> {
    let too_large = || over(BYTES_MAX >> 20, "MiB, unpacked");
    let mut left = BYTES_MAX.checked_sub(bytes.len()).ok_or_else(too_large)? as u64;
    let starts = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(ZIP));
    for (count, start) in starts.enumerate() {
        if count == PARTS_MAX {
            return Err(over(PARTS_MAX, "parts"));
        }
        // The header has 30 bytes, and ends with the lengths of two fields that follow it.
        let Some(&[a, b, c, d]) = bytes.get(start + 26..start + 30) else {
            break;
        };
        let [name, extra] = [[a, b], [c, d]].map(|length| usize::from(u16::from_le_bytes(length)));
        let mut file = DeflateDecoder::new(bytes.get(start + 30 + name + extra..).unwrap_or(&[]));
        // Ignore errors: decompression fails for a file that is stored uncompressed, and real
        // damage is reported later, when the file is read.
        let _ = io::copy(&mut (&mut file).take(left + 1), &mut io::sink());
        left = left
            .checked_sub(file.total_out().max(file.total_in()))
            .ok_or_else(too_large)?;
    }
    Ok(())
}

/// How much more data may still be stored. This needs its own limit, because shared strings and
/// merged cells are repeated in memory, but stored only once in the file.
struct Left {
    cells: usize,
    bytes: usize,
}

impl Left {
    fn take(&mut self, cells: usize, bytes: usize) -> Result<(), String> {
        let too_large = || over(BYTES_MAX >> 20, "MiB of text");
        self.cells = self
            .cells
            .checked_sub(cells)
            .ok_or_else(|| over(CELLS_MAX, "cells"))?;
        self.bytes = self.bytes.checked_sub(bytes).ok_or_else(too_large)?;
        Ok(())
    }
}

fn list(book: &mut Workbook<'_>, sheet: &str, left: &mut Left) -> Result<String, String> {
    let merged = book.merge_cells_by_sheet_name(sheet).map_err(unreadable)?;
    let mut reader = book.worksheet_cells_reader(sheet).map_err(unreadable)?;
    let mut cells: BTreeMap<(u32, u32), String> = BTreeMap::new();
    while let Some(cell) = reader
        .next_cell_with_formula_metadata()
        .map_err(unreadable)?
    {
        let text = shown(cell.value, cell.formula.is_some());
        if !text.is_empty() {
            left.take(1, text.len())?;
            cells.insert(cell.pos, text);
        }
    }
    for region in merged {
        let Some(text) = cells.get(&region.start).cloned() else {
            continue;
        };
        for row in (region.start.0..=region.end.0).skip(1) {
            left.take(1, text.len())?;
            cells.insert((row, region.start.1), text.clone());
        }
    }
    let mut text = String::new();
    let mut at = (0, 0);
    for ((row, column), cell) in cells {
        let lines = row - at.0;
        let tabs = column - if row == at.0 { at.1 } else { 0 };
        left.take(0, lines as usize + tabs as usize)?;
        text.extend((0..lines).map(|_| '\n').chain((0..tabs).map(|_| '\t')));
        // A break in a cell would change the numbers of the lines below.
        let cell = cell.replace(['\n', '\r', '\t'], " ");
        match cell.contains('"') {
            true => text += &format!("\"{}\"", cell.replace('"', "\"\"")),
            false => text += &cell,
        }
        at = (row, column);
    }
    Ok(text)
}

fn shown(value: DataRef<'_>, is_formula: bool) -> String {
    match value {
        DataRef::Empty if is_formula => UNCALCULATED.to_owned(),
        DataRef::Empty => String::new(),
        DataRef::Int(number) => number.to_string(),
        // Round to 15 digits, as spreadsheets do for display, so that floating-point noise does not
        // turn a whole number into a fraction.
        DataRef::Float(number) => format!("{number:.14e}")
            .parse()
            .unwrap_or(number)
            .to_string(),
        DataRef::Bool(is) => is.to_string(),
        DataRef::SharedString(text) => text.to_owned(),
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => text,
        DataRef::Error(error) => error.to_string(),
        DataRef::DateTime(time) => {
            let (year, month, day, ..) = time.to_ymd_hms_milli();
            format!("{year}-{month:02}-{day:02}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use flate2::{Compression, Crc, write::DeflateEncoder};
    use std::io::Write;

    fn zip(files: &[(String, String)]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut index = Vec::new();
        for (name, text) in files {
            let mut packed = DeflateEncoder::new(Vec::new(), Compression::fast());
            packed.write_all(text.as_bytes()).unwrap();
            let packed = packed.finish().unwrap();
            let mut crc = Crc::new();
            crc.update(text.as_bytes());
            let sizes = [
                crc.sum(),
                packed.len() as u32,
                text.len() as u32,
                name.len() as u32,
            ];
            let sizes = sizes.map(u32::to_le_bytes).concat();
            let head = [&[20, 0, 0, 0, 8, 0, 0, 0, 33, 0], &sizes[..]].concat();
            let at = (bytes.len() as u32).to_le_bytes();
            index.extend(
                [
                    &b"PK\x01\x02\x14\0"[..],
                    &head,
                    &[0; 10],
                    &at,
                    name.as_bytes(),
                ]
                .concat(),
            );
            bytes.extend([ZIP, &head, name.as_bytes(), &packed].concat());
        }
        let end = [0, files.len() * 0x10001, index.len(), bytes.len()];
        let end = end.map(|number| (number as u32).to_le_bytes()).concat();
        [&bytes[..], &index, b"PK\x05\x06", &end, &[0, 0]].concat()
    }

    /// Builds an XLSX file for tests. Each of `sheets` has a name, rows with commas between their
    /// cells, and a range of merged cells.
    fn workbook(sheets: &[(&str, &str, &str)]) -> Vec<u8> {
        let kinds = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
        let link = |id: usize, kind: &str, to: &str| {
            format!(r#"<Relationship Id="r{id}" Type="{kinds}/{kind}" Target="{to}"/>"#)
        };
        let cell = |text: &str| match text.split_once('=') {
            Some((saved, formula)) => format!("<c><f>{formula}</f><v>{saved}</v></c>"),
            None => format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#),
        };
        let mut files = Vec::new();
        let mut names = String::new();
        let mut links = String::new();
        for (id, (name, rows, merged)) in sheets.iter().enumerate() {
            let row = |row: &str| {
                format!(
                    "<row>{}</row>",
                    row.split(',').map(cell).collect::<String>()
                )
            };
            let rows: String = rows.lines().map(row).collect();
            let merged = format!(r#"<mergeCells><mergeCell ref="{merged}"/></mergeCells>"#);
            let sheet = format!("<worksheet><sheetData>{rows}</sheetData>{merged}</worksheet>");
            files.push((format!("xl/worksheets/{id}.xml"), sheet));
            names += &format!(r#"<sheet name="{name}" sheetId="{id}" r:id="r{id}"/>"#);
            links += &link(id, "worksheet", &format!("worksheets/{id}.xml"));
        }
        let all = |links: &str| format!("<Relationships>{links}</Relationships>");
        let book = format!(r#"<workbook xmlns:r="{kinds}"><sheets>{names}</sheets></workbook>"#);
        files.push(("xl/workbook.xml".into(), book));
        files.push(("xl/_rels/workbook.xml.rels".into(), all(&links)));
        files.push((
            "_rels/.rels".into(),
            all(&link(0, "officeDocument", "xl/workbook.xml")),
        ));
        zip(&files)
    }

    const HOSTS: (&str, &str, &str) = (
        "Hosts",
        "Stock\n\nHost,Rack,Cores,RAM\na,r1,3.0000000000000004=0.1*30,8G\nb,,=C4,8G",
        "B4:B5",
    );

    #[test]
    fn the_sheet_with_a_list_is_read_with_its_merged_cells_and_results() {
        let book = workbook(&[("Notes", "Bought,2020", "A1:B1"), HOSTS]);
        let text = "Stock\n\nHost\tRack\tCores\tRAM\na\tr1\t3\t8G\nb\tr1\t";
        let expected = (
            format!("{text}{UNCALCULATED}\t8G"),
            Some("Hosts".to_owned()),
        );
        assert_eq!(to_list("f.xlsx", &book, None), Ok(expected));
    }

    #[test]
    fn one_of_several_lists_must_be_named() {
        let book = workbook(&[HOSTS, ("Apps", "App,CPU,RAM\nweb,1,1G", "A1:A1")]);
        let read = |sheet| to_list("f.xlsx", &book, sheet);
        let names = "\n  'f.xlsx#Hosts'\n  'f.xlsx#Apps'";
        assert!(read(None).unwrap_err().ends_with(names));
        assert!(read(Some("Pods")).unwrap_err().ends_with(names));
        assert!(read(Some("apps")).unwrap().0.ends_with("web\t1\t1G"));
        let split = file_and_sheet(Path::new("a#b.XLSX#Q#1"));
        assert_eq!(split, (Path::new("a#b.XLSX"), Some("Q#1")));
    }

    #[test]
    fn other_formats_and_large_workbooks_are_refused() {
        let long = "x".repeat(1 << 20);
        let zeros = zip(&[("a".into(), "0".repeat(1 << 20))]);
        for (bytes, cause) in [
            (COMPOUND.to_vec(), "old .xls"),
            (zip(&[("mimetype".into(), String::new())]), ".ods"),
            (workbook(&[HOSTS])[..200].to_vec(), "damaged"),
            (zeros.repeat(129), "128 MiB, unpacked"),
            (workbook(&[("S", &long, "A1:A200")]), "128 MiB of text"),
        ] {
            let error = to_list("f.xlsx", &bytes, None).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}

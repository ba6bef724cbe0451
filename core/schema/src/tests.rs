use super::*;
use serde::{Deserialize, Serialize};

fn schema_of<T: serde::de::DeserializeOwned>() -> Schema {
    let mut tracer = Tracer::default();
    tracer.trace::<T>("root");
    tracer.schema(Some(1))
}

macro_rules! versions {
    ($($name:ident { $($body:tt)* })*) => {
        $(
            mod $name {
                use super::*;

                #[derive(Serialize, Deserialize)]
                pub struct Root {
                    pub id: Option<(u8, Choice)>,
                    pub choices: Vec<Choice>,
                }

                $($body)*
            }
        )*
    };
}

versions! {
    first {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u32 } }
    }
    grown {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u32, #[serde(default)] y: u8 }, C(u8) }
    }
    renamed {
        pub use Other as Choice;
        #[derive(Serialize, Deserialize)]
        pub enum Other { A, B { x: u32 } }
    }
    moved {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { B { x: u32 }, A }
    }
    retyped {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u64 } }
    }
    heavy {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u32, #[serde(default)] y: std::time::Duration } }
    }
    mandatory {
        #[derive(Serialize, Deserialize)]
        pub enum Choice { A, B { x: u32, y: u8 } }
    }
}

#[test]
fn only_additions_with_defaults_are_accepted() {
    let first = schema_of::<first::Root>();
    assert_eq!(Schema::parse(&first.to_string()), first);
    for same in [schema_of::<grown::Root>(), schema_of::<renamed::Root>()] {
        assert_eq!(same.extends(&first), Ok(()));
    }
    let refused = [
        (schema_of::<moved::Root>(), "moved"),
        (schema_of::<retyped::Root>(), "another type"),
        (schema_of::<mandatory::Root>(), "lacks #[serde(default)]"),
    ];
    for (schema, why) in refused {
        let error = schema.extends(&first).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
    assert!(first.extends(&schema_of::<grown::Root>()).is_err());
}

#[test]
fn what_masters_agree_on_gains_only_fields_that_are_zero_by_default() {
    let first = schema_of::<first::Root>();
    let grown = schema_of::<grown::Root>();
    let heavy = schema_of::<heavy::Root>();
    assert_eq!(heavy.extends(&first), Ok(()));
    assert_eq!(heavy.adds_only_zeros(&first, &[]), Ok(()));
    for agreed in [["root"], ["Root"], ["Choice"]] {
        assert_eq!(grown.adds_only_zeros(&first, &agreed), Ok(()));
        let error = heavy
            .adds_only_zeros(&first, &agreed)
            .unwrap_err()
            .to_string();
        assert!(error.contains("Choice.B.y"), "{error}");
    }
}

#[test]
fn a_version_names_one_schema() {
    let first = schema_of::<first::Root>();
    let mut grown = schema_of::<grown::Root>();
    let pinned = first.to_string();
    let versions = first.follows("", "").unwrap();
    let renamed = schema_of::<renamed::Root>();
    assert_eq!(renamed.follows(&pinned, &versions), Ok(versions.clone()));
    // Replacing or deleting the pinned schema must not make the check pass.
    let attempts = [
        (pinned.clone(), "already names another"),
        (grown.to_string(), "already names another"),
        (String::new(), "restore it"),
    ];
    for (pinned, why) in attempts {
        let error = grown.follows(&pinned, &versions).unwrap_err();
        assert!(error.contains(why), "{error}");
    }
    grown.version = Some(2);
    let both = grown.follows(&pinned, &versions).unwrap();
    assert!(both.starts_with(&versions) && both.lines().count() == 2);
    let merged = both.replace(&versions, &format!("{versions}2 00000000\n"));
    let error = grown.follows(&pinned, &merged).unwrap_err();
    assert!(error.contains("a version twice"), "{error}");
}

#[test]
fn a_new_version_does_not_allow_other_changes() {
    let first = schema_of::<first::Root>();
    let mut moved = schema_of::<moved::Root>();
    moved.version = Some(2);
    let error = moved.follows(&first.to_string(), &first.follows("", "").unwrap());
    assert!(error.unwrap_err().contains("would misread"));
}

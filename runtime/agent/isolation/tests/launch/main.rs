//! Containers on this host, observed from inside and outside.

mod basics;
mod escapes;
mod images;
mod join;
mod measure;
mod privileges;
mod support;
mod terminal;
mod volumes;

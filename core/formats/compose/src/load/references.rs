//! Follows `include` and `extends`.

use super::{Loader, merge};
use crate::budget::VALUE_BYTES;
use crate::files::join;
use crate::node::{Node, Value};
use crate::remark::{Remark, excerpt};
use std::rc::Rc;

/// The longest chain of includes, and of services that extend each other.
const DEPTH_MAX: usize = 16;

/// What a project takes from the ones that it includes.
const RESOURCES: [&str; 5] = ["services", "volumes", "networks", "secrets", "configs"];

impl Loader<'_> {
    /// Reads the local file that `reference` names. Returns its path and its text.
    fn follow(&self, reference: &Node) -> Result<(String, String), Remark> {
        let path = local_path(reference)?;
        let text = self
            .scope
            .text(&path)
            .map_err(|why| reference.remark(why))?;
        Ok((path, text))
    }

    /// Adds the resources of the projects that `document` includes.
    pub(super) fn include(&mut self, document: &mut Node) -> Result<(), Remark> {
        let Some(list) = document.remove("include") else {
            return Ok(());
        };
        for item in list.items()? {
            let mut included = self.included(item)?;
            let Value::Map(own) = &mut document.value else {
                continue;
            };
            for kind in RESOURCES {
                let Some(mut resources) = included.remove(kind) else {
                    continue;
                };
                if let Some(later) = own.remove(kind) {
                    for (name, resource) in later.entries()? {
                        self.budget.spend(VALUE_BYTES, item)?;
                        if resources.get(name).is_some() {
                            self.budget.spend_on(resource)?;
                        }
                    }
                    merge::merge(&[kind], &mut resources, later);
                }
                own.insert(kind.into(), resources);
            }
        }
        Ok(())
    }

    fn included(&mut self, item: &Node) -> Result<Node, Remark> {
        let mut references = std::slice::from_ref(item);
        if item.is_map() {
            item.only_keys(&["path", "project_directory", "env_file"])?;
            references = item.get("path").map_or(&[], one_or_many);
        }
        let followed: Result<Vec<_>, _> = references.iter().map(|one| self.follow(one)).collect();
        let (paths, texts): (Vec<String>, Vec<String>) = followed?.into_iter().unzip();
        let first = paths.first().ok_or_else(|| item.remark("needs a path"))?;
        if self.including.len() >= DEPTH_MAX
            || paths.iter().any(|path| self.including.contains(path))
        {
            return Err(item.remark(format!(
                "includes itself, or more than {DEPTH_MAX} levels of files"
            )));
        }
        let directory = match item.text_of("project_directory")? {
            Some(chosen) => item.path(chosen),
            None => join(first, ".."),
        };
        let mut env_files = Vec::new();
        for reference in item.get("env_file").map_or(&[][..], one_or_many) {
            let path = local_path(reference)?;
            // This refuses a file outside the project, at the place that names it.
            let read = self.scope.variables(&path, false);
            read.map_err(|why| reference.remark(why))?;
            env_files.push(path);
        }
        let inherited = item.origin.variables.keys();
        let bytes = inherited.map(|name| VALUE_BYTES + name.len()).sum();
        self.budget.spend(bytes, item)?;
        let variables = self.variables(&directory, &env_files, &item.origin.variables)?;
        self.project(&paths, &texts, &directory, &Rc::new(variables))
    }

    /// Replaces each service that extends another one by the combination of both.
    pub(super) fn extend_services(&mut self, document: &mut Node) -> Result<(), Remark> {
        let mut extended = Vec::new();
        for (name, service) in document.entries_of("services")? {
            if service.get("extends").is_some() {
                extended.push((name.to_owned(), self.extended(service, document, 0)?));
            }
        }
        if let Value::Map(keys) = &mut document.value
            && let Some(Node {
                value: Value::Map(services),
                ..
            }) = keys.get_mut("services")
        {
            services.extend(extended);
        }
        Ok(())
    }

    fn extended(&mut self, service: &Node, document: &Node, depth: usize) -> Result<Node, Remark> {
        self.budget.spend_on(service)?;
        let mut own = service.clone();
        let Some(extends) = own.remove("extends") else {
            return Ok(own);
        };
        extends.only_keys(&["service", "file"])?;
        if depth >= DEPTH_MAX {
            return Err(extends.remark(format!(
                "leads in a circle, or through more than {DEPTH_MAX} services"
            )));
        }
        let name = extends.required("service")?;
        let other = extends
            .get("file")
            .map(|file| self.base(file))
            .transpose()?;
        let document = other.as_deref().unwrap_or(document);
        let base = document.get("services").and_then(|all| all.get(name));
        let missing = || extends.remark(format!("there is no service {}", excerpt(name)));
        let mut combined = self.extended(base.ok_or_else(missing)?, document, depth + 1)?;
        merge::apply_tags(&mut combined);
        if other.is_some() {
            merge::keep_last_of_service(&mut combined);
        }
        // The service's own tag concerns earlier files, and not the service that it extends.
        own.tag = None;
        merge::merge(&["services", name], &mut combined, own);
        Ok(Node {
            tag: service.tag,
            ..service.with(combined.value)
        })
    }

    /// The merged documents of the file that `extends` names. It is read once for all services.
    fn base(&mut self, reference: &Node) -> Result<Rc<Node>, Remark> {
        let variables = &reference.origin.variables;
        // An included project has its own variables, which give the file other values.
        if let Some(known) = self.bases.get(&local_path(reference)?)
            && Rc::ptr_eq(&known.origin.variables, variables)
        {
            return Ok(Rc::clone(known));
        }
        let (path, text) = self.follow(reference)?;
        let documents = self.documents(&path, &text, &join(&path, ".."), variables)?;
        let mut documents = documents.into_iter();
        let first = documents.next();
        let mut merged = first.ok_or_else(|| reference.remark("has no services"))?;
        for document in documents {
            self.budget.spend_on(&merged)?;
            merge::apply_tags(&mut merged);
            merge::merge(&[], &mut merged, document);
        }
        let merged = Rc::new(merged);
        self.bases.insert(path, Rc::clone(&merged));
        Ok(merged)
    }
}

fn local_path(reference: &Node) -> Result<String, Remark> {
    let written = reference.text()?;
    if written.contains("://") || written.starts_with("git@") {
        return Err(reference.remark("must be a local file: download it into the project"));
    }
    Ok(reference.path(written))
}

fn one_or_many(node: &Node) -> &[Node] {
    node.items().unwrap_or(std::slice::from_ref(node))
}

//! Lists the public functions, types, fields and variants of the crate `client`, with their types.

use quote::ToTokens;
use std::collections::BTreeSet;
use std::path::Path;
use syn::{Fields, FnArg, ImplItem, Item, Signature, Visibility};

pub fn of_client(source: &Path) -> BTreeSet<String> {
    let root = std::fs::read_to_string(source.join("lib.rs")).expect("the crate");
    let exports: String = root.lines().skip_while(|it| !it.starts_with("pub use")).collect();
    let is_exported = |name: &str| exports.split(|it: char| !it.is_alphanumeric()).any(|it| it == name);
    let (mut names, mut paths) = (BTreeSet::new(), vec![source.to_owned()]);
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(std::fs::read_dir(path).expect("a folder").map(|it| it.expect("an entry").path()));
        } else if path.extension().is_some_and(|it| it == "rs") {
            let is_public_module = path.ends_with("lib.rs") || path.ends_with("routing.rs");
            let file = syn::parse_file(&std::fs::read_to_string(&path).expect("a file")).expect("Rust");
            for (owner, lines) in file.items.iter().filter_map(describe) {
                names.extend(
                    lines.iter().filter(|_| is_public_module || is_exported(&owner)).map(|it| format!("api {it}")),
                );
            }
        }
    }
    names
}

/// The name by which an item is reached, and its public parts.
fn describe(item: &Item) -> Option<(String, Vec<String>)> {
    let is_public = |it: &Visibility| matches!(it, Visibility::Public(_));
    match item {
        Item::Fn(it) if is_public(&it.vis) => Some((it.sig.ident.to_string(), vec![signature(&it.sig)])),
        Item::Struct(it) if is_public(&it.vis) => {
            let name = it.ident.to_string();
            Some((name.clone(), with_fields(&name, &it.fields, |it| is_public(&it.vis))))
        }
        Item::Enum(it) if is_public(&it.vis) => {
            let variant = |variant: &syn::Variant| {
                with_fields(&format!("{}::{}", it.ident, variant.ident), &variant.fields, |_| true)
            };
            Some((it.ident.to_string(), it.variants.iter().flat_map(variant).collect()))
        }
        Item::Impl(block) if block.trait_.is_none() => {
            let owner = text(&block.self_ty);
            let method = |item: &ImplItem| match item {
                ImplItem::Fn(it) if is_public(&it.vis) => Some(format!("{owner}::{}", signature(&it.sig))),
                _ => None,
            };
            let methods = block.items.iter().filter_map(method).collect();
            Some((owner, methods))
        }
        _ => None,
    }
}

fn with_fields(name: &str, fields: &Fields, is_public: impl Fn(&syn::Field) -> bool) -> Vec<String> {
    let field = |(at, it): (usize, &syn::Field)| {
        format!("{name}.{}: {}", it.ident.as_ref().map_or(at.to_string(), ToString::to_string), text(&it.ty))
    };
    fields.iter().enumerate().filter(|it| is_public(it.1)).map(field).chain([name.to_owned()]).collect()
}

/// Without the names of the arguments, which no caller depends on.
fn signature(it: &Signature) -> String {
    let argument = |it: &FnArg| match it {
        FnArg::Receiver(it) => text(it),
        FnArg::Typed(it) => text(&it.ty),
    };
    let arguments = it.inputs.iter().map(argument).collect::<Vec<_>>().join(", ");
    let (asynchronous, output) = (if it.asyncness.is_some() { " async" } else { "" }, text(&it.output));
    format!("{}({arguments}){asynchronous}{}", it.ident, output.replacen("->", " -> ", 1))
}

fn text(it: &impl ToTokens) -> String {
    it.to_token_stream().to_string().replace(' ', "")
}

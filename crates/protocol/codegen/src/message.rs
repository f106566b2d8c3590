//! Generates the code that only protocol messages need: a module for each, and accessors for error codes and throttle
//! times.

use crate::describe::{Description, Field, Struct, Versions};
use crate::generate::{Generator, Options, PRELUDE, put};

/// Returns a module for each request and response.
pub(crate) fn modules(apis: &[Description]) -> String {
    let mut out = String::new();
    for api in apis {
        let key = api.key.expect("an API has a key");
        for (structs, is_response) in api.bodies.iter().zip([false, true]) {
            let name = &structs[0].name;
            let module = snake_case(name);
            put!(out, "pub use {module}::{name};");
            put!(out, "/// The types of `{name}` (API key {key}).");
            put!(out, "pub mod {module} {{ {PRELUDE} use super::{{Message, VersionRange}};");
            Generator { structs: structs.iter().collect(), options: Options::default() }.structs(&mut out);
            let Versions { oldest, newest } = api.versions;
            put!(out, "impl Message for {name} {{ const API: &'static str = {:?};", api.name);
            put!(out, "const KEY: i16 = {key}; const FLEXIBLE: i16 = {};", api.flexible);
            put!(out, "const VERSIONS: VersionRange = VersionRange {{ min: {oldest}, max: {newest} }};");
            if is_response {
                response_methods(&mut out, structs);
            }
            put!(out, "}} }}");
        }
        put!(out, "impl RequestMessage for {0}Request {{ type Response = {0}Response; }}", api.name);
    }
    out
}

/// Returns a macro that passes every request type, with its response type, to another macro.
pub(crate) fn every_api(apis: &[Description]) -> String {
    let names: Vec<_> = apis.iter().map(|api| format!("{0}Request {0}Response", api.name)).collect();
    format!("macro_rules! with_every_api {{ ($then:ident) => {{ $then! {{ {} }} }}; }}", names.join(", "))
}

/// Writes the `Message` methods with which generic code accesses a response's error codes and throttle time.
fn response_methods(out: &mut String, structs: &[Struct]) {
    let top = |name: &str| structs[0].fields.iter().find(|field| field.name == name);
    for (name, setter, rust) in
        [("error_code", "set_error", "ErrorCode"), ("throttle_time_ms", "set_throttle_time", "i32")]
    {
        let Some(field) = top(name) else { continue };
        let has_field = field.versions.condition();
        put!(
            out,
            "fn {setter}(&mut self, v: i16, value: {rust}) {{ if {has_field} {{ self.{name} = value; }} }}"
        );
    }
    if top("throttle_time_ms").is_some() {
        put!(out, "fn throttle_time(&self) -> i32 {{ self.throttle_time_ms }}");
    }
    let visits = visit_errors(&structs[0], structs);
    put!(out, "fn errors(&self, visit: &mut dyn FnMut(ErrorCode)) {{ let it = self; {visits} }}");
}

/// Returns statements that pass each error code in the struct `it`, and in the structs in it, to `visit`.
fn visit_errors(it: &Struct, all: &[Struct]) -> String {
    let of_field = |field: &Field| {
        let name = &field.name;
        if field.kind == "ErrorCode" {
            return Some(format!("visit(it.{name});"));
        }
        let visits = visit_errors(all.iter().find(|each| each.name == field.kind)?, all);
        let elements = match (field.is_array, field.null.is_some()) {
            (false, false) => format!("[&it.{name}]"),
            (true, true) => format!("it.{name}.iter().flatten()"),
            _ => format!("it.{name}.iter()"),
        };
        (!visits.is_empty()).then(|| format!("for it in {elements} {{ {visits} }}"))
    };
    it.fields.iter().filter_map(of_field).collect()
}

fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !snake.is_empty() {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}

//! The normal form of a file (`normalize=true`), and the form without extensions.
//!
//! The normal form makes a text and its descriptor print alike: names are fully qualified, fields, enum values,
//! options and imports are sorted, numbers have one spelling, and map entry types become maps again. Messages
//! keep their order, because payloads refer to them by position.

use std::mem::take;
use std::sync::Arc;

use indexmap::IndexMap;

use super::link::unknown_type;
use super::syntax::*;
use crate::InvalidSchema;

type Normalized = Result<(), InvalidSchema>;

pub(super) fn normalize(file: &mut File) -> Normalized {
    file.syntax = file.syntax.filter(|syntax| *syntax == Syntax::Proto3);
    for imports in [&mut file.imports, &mut file.public_imports] {
        imports.sort_unstable();
        imports.dedup();
    }
    options(&mut file.options);
    file.messages.iter_mut().try_for_each(message)?;
    file.enums.iter_mut().for_each(enumeration);
    for service in &mut file.services {
        options(&mut service.options);
        for method in &mut service.methods {
            qualify(&mut method.input)?;
            qualify(&mut method.output)?;
            options(&mut method.options);
        }
    }
    extends(&mut file.extends)
}

/// Removes `extend` blocks, extension ranges, and custom options other than Confluent's.
pub(super) fn remove_extensions(file: &mut File) {
    fn in_options(options: &mut Vec<Setting>) {
        options.retain(|option| !option.custom || option.full_name().starts_with("confluent."));
    }
    fn in_types(messages: &mut [Message], enums: &mut [Enum]) {
        for message in messages {
            message.extends.clear();
            message.extensions.clear();
            in_options(&mut message.options);
            message.oneofs.iter_mut().for_each(|oneof| in_options(&mut oneof.options));
            let fields =
                message.oneofs.iter_mut().flat_map(|oneof| &mut oneof.fields).chain(&mut message.fields);
            fields.for_each(|field| in_options(&mut field.options));
            in_types(&mut message.messages, &mut message.enums);
        }
        for enumeration in enums {
            in_options(&mut enumeration.options);
            enumeration.values.iter_mut().for_each(|value| in_options(&mut value.options));
        }
    }
    file.extends.clear();
    in_options(&mut file.options);
    in_types(&mut file.messages, &mut file.enums);
    for service in &mut file.services {
        in_options(&mut service.options);
        service.methods.iter_mut().for_each(|method| in_options(&mut method.options));
    }
}

fn message(this: &mut Message) -> Normalized {
    restore_maps(this);
    reserved(&mut this.reserved);
    options(&mut this.options);
    fields(&mut this.fields)?;
    for oneof in &mut this.oneofs {
        options(&mut oneof.options);
        fields(&mut oneof.fields)?;
        groups(&mut oneof.groups)?;
        if oneof.fields.is_empty() && oneof.groups.is_empty() {
            oneof.name.clear();
        }
    }
    this.oneofs.sort_by_key(|oneof| oneof.fields.first().map(|field| field.number));
    groups(&mut this.groups)?;
    for mut statement in take(&mut this.extensions) {
        options(Arc::make_mut(&mut statement.options));
        this.extensions.extend(statement.ranges.iter().map(|range| Extensions {
            ranges: vec![Range::new(range.start, range.last())],
            options: statement.options.clone(),
        }));
    }
    this.extensions.sort_by_key(|statement| statement.ranges.first().map(|range| range.start));
    this.messages.iter_mut().try_for_each(message)?;
    this.enums.iter_mut().for_each(enumeration);
    extends(&mut this.extends)
}

/// Replaces each `repeated XEntry` by a map, and removes the entry type. An entry type that two fields use is kept.
fn restore_maps(message: &mut Message) {
    let mut uses: IndexMap<&str, Vec<usize>> = IndexMap::new();
    for (index, field) in message.fields.iter().enumerate() {
        if let (Some(Label::Repeated), Type::Named(name)) = (field.label, &field.kind) {
            uses.entry(name.full_name()).or_default().push(index);
        }
    }
    let mut maps = Vec::new();
    message.messages.retain(|nested| {
        match (nested.map_entry(), uses.get(&*nested.full_name).map(Vec::as_slice)) {
            (Some((key, value)), Some(&[index])) => {
                maps.push((index, Type::Map(key, Box::new(value.clone()))));
                false
            }
            _ => true,
        }
    });
    for (index, kind) in maps {
        message.fields[index].label = None;
        message.fields[index].kind = kind;
    }
}

fn groups(groups: &mut [Group]) -> Normalized {
    groups.sort_by_key(|group| group.number);
    groups.iter_mut().try_for_each(|group| fields(&mut group.fields))
}

fn fields(fields: &mut [Field]) -> Normalized {
    fields.sort_by_key(|field| field.number);
    for field in fields {
        let pseudo_options: Vec<_> = field.pseudo_options().collect();
        field.options.extend(pseudo_options);
        (field.default, field.json_name) = (None, None);
        options(&mut field.options);
        let single = match &mut field.kind {
            Type::Map(_, value) => value,
            single => single,
        };
        if let Type::Named(name) = single {
            qualify(name)?;
        }
    }
    Ok(())
}

fn qualify(name: &mut TypeName) -> Normalized {
    name.written = format!(".{}", name.target.as_ref().ok_or_else(|| unknown_type(name))?.full_name);
    Ok(())
}

/// Joins the blocks that extend the same message.
fn extends(extends: &mut Vec<Extend>) -> Normalized {
    let mut joined: IndexMap<String, Extend> = IndexMap::new();
    for mut extend in take(extends) {
        qualify(&mut extend.extendee)?;
        let fields = take(&mut extend.fields);
        joined.entry(extend.extendee.written.clone()).or_insert(extend).fields.extend(fields);
    }
    extends.extend(joined.into_values());
    extends.iter_mut().try_for_each(|extend| fields(&mut extend.fields))
}

fn enumeration(enumeration: &mut Enum) {
    reserved(&mut enumeration.reserved);
    options(&mut enumeration.options);
    enumeration.values.sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
    enumeration.values.iter_mut().for_each(|value| options(&mut value.options));
}

/// Gives each range and each name a statement of its own, ranges first.
fn reserved(statements: &mut Vec<Reserved>) {
    let mut ranges = Vec::new();
    let mut names = Vec::new();
    for reservation in take(statements).into_iter().flatten() {
        match reservation {
            Reservation::Numbers(range) => ranges.push((range.start, range.last())),
            Reservation::Name(name) => names.push(name),
        }
    }
    ranges.sort_unstable();
    names.sort_unstable();
    statements
        .extend(ranges.into_iter().map(|(start, last)| vec![Reservation::Numbers(Range::new(start, last))]));
    statements.extend(names.into_iter().map(|name| vec![Reservation::Name(name)]));
}

/// Sorts by name, and joins the parts of a declared option that is not repeated.
fn options(options: &mut Vec<Setting>) {
    options.sort_by(|a, b| a.full_name().cmp(b.full_name()));
    for mut option in take(options) {
        option.name = String::from(option.full_name());
        let kind = option.target.as_ref().map(|target| target.kind);
        if kind == Some(SymbolKind::Extension { repeated: false }) {
            if !option.path.is_empty() {
                option.value = option.whole_value();
                option.path.clear();
            }
            if let Some(last) = options.last_mut().filter(|last| last.custom && last.name == option.name) {
                join(&mut last.value, option.value);
                continue;
            }
        }
        options.push(option);
    }
    for option in options {
        value(&mut option.value);
    }
}

/// Joins two parts of an option. Only the first level is merged, and a field that both parts have becomes a list. The
/// field may be repeated (its type is not looked up), and a deeper merge would then collapse two items into one.
fn join(known: &mut Value, more: Value) {
    match (known, more) {
        (Value::Message(fields), Value::Message(more)) => {
            for (name, value) in *more {
                match fields.get_mut(&name) {
                    Some(known) => known.append(value),
                    None => drop(fields.insert(name, value)),
                }
            }
        }
        (known, more @ Value::Message(_)) => known.append(more),
        (known, more) => *known = more,
    }
}

fn value(this: &mut Value) {
    match this {
        Value::Number(spelled) => *spelled = number(spelled).unwrap_or_else(|| take(spelled)),
        Value::List(items) => {
            items.iter_mut().for_each(value);
            // A descriptor does not say whether the only value of a repeated field was written as a list.
            if items.len() == 1 {
                *this = items.remove(0);
            }
        }
        Value::Message(fields) => {
            fields.sort_keys();
            fields.values_mut().for_each(value);
        }
        Value::Text(_) | Value::Word(_) => {}
    }
}

/// Returns a number in decimal notation, rounded to three places. That loses digits, and Confluent does it too.
fn number(spelled: &str) -> Option<String> {
    if let Some(integer) = integer(spelled) {
        return Some(integer.to_string());
    }
    let fraction = spelled.parse::<f64>().ok().filter(|fraction| fraction.abs() < 1e40)?;
    if fraction.fract() == 0.0 {
        return Some(fraction.to_string());
    }
    Some(format!("{fraction:.3}").trim_end_matches('0').trim_end_matches('.').to_owned())
}

/// Parses a decimal, hexadecimal or octal integer.
pub(super) fn integer(spelled: &str) -> Option<i128> {
    let (sign, digits) = spelled.strip_prefix('-').map_or((1, spelled), |digits| (-1, digits));
    let (digits, radix) = match digits.strip_prefix("0x").or(digits.strip_prefix("0X")) {
        Some(digits) => (digits, 16),
        None => (digits, if digits.starts_with('0') { 8 } else { 10 }),
    };
    i128::try_from(u128::from_str_radix(digits, radix).ok()?).ok().map(|magnitude| sign * magnitude)
}

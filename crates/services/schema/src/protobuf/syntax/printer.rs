//! Prints a file as Confluent stores it.
//!
//! The text is a schema's identity, so every blank counts: an empty line inside a nested message is indented
//! like that message, for example. What is printed parses again.

use std::fmt::{self, Write};

use super::*;

pub(in crate::protobuf) fn print(file: &File) -> String {
    let mut printer = Printer { out: String::new(), depth: 0, at_line_start: true };
    printer.file(file);
    printer.out
}

impl fmt::Display for Type {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Scalar(scalar) => out.write_str(scalar.name()),
            Type::Named(name) => out.write_str(&name.written),
            Type::Map(key, value) => write!(out, "map<{}, {value}>", key.name()),
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.end {
            None => write!(out, "{}", self.start),
            Some(NUMBER_MAX..) => write!(out, "{} to max", self.start),
            Some(end) => write!(out, "{} to {end}", self.start),
        }
    }
}

impl Field {
    /// Returns `default` and `json_name` in the form of options.
    pub(in crate::protobuf) fn pseudo_options(&self) -> impl Iterator<Item = Setting> {
        let default = self.default.clone().map(|default| match self.kind {
            // Quote a default that would not parse as one word, although Confluent prints such bytes without quotes.
            _ if !is_word(&default) => Value::Text(default),
            Type::Scalar(Scalar::String) => Value::Text(default),
            Type::Scalar(_) => Value::Number(default),
            _ => Value::Word(default),
        });
        let json_name = self.json_name.clone().map(Value::Text);
        [("default", default), ("json_name", json_name)]
            .into_iter()
            .filter_map(|(name, value)| Some(Setting::new(name, false, value?)))
    }
}

/// Prints a string literal.
struct Literal<'a>(&'a str);

impl fmt::Display for Literal<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_char('"')?;
        for next in self.0.chars() {
            match next {
                '\u{7}'..='\r' => write!(out, "\\{}", char::from(b"abtnvfr"[next as usize - 7])),
                '\\' | '\'' | '"' => write!(out, "\\{next}"),
                _ => out.write_char(next),
            }?;
        }
        out.write_char('"')
    }
}

struct Printer {
    out: String,
    depth: usize,
    at_line_start: bool,
}

macro_rules! put {
    ($printer:expr, $($format:tt)*) => {
        $printer.put(format_args!($($format)*))
    };
}

impl Printer {
    fn put(&mut self, text: fmt::Arguments<'_>) {
        if std::mem::take(&mut self.at_line_start) {
            self.out.extend(std::iter::repeat_n("  ", self.depth));
        }
        self.out.write_fmt(text).expect("writing to a string cannot fail");
    }

    fn end_line(&mut self, text: &str) {
        put!(self, "{text}\n");
        self.at_line_start = true;
    }

    fn indented<T>(&mut self, items: &[T], print: fn(&mut Printer, &T)) {
        self.depth += 1;
        for item in items {
            print(self, item);
        }
        self.depth -= 1;
    }

    /// Prints a line break and the items, if there are any. The break ends the line of the `{`, or is an empty line.
    fn section<T>(&mut self, items: &[T], print: fn(&mut Printer, &T)) {
        if !items.is_empty() {
            self.end_line("");
            self.indented(items, print);
        }
    }

    fn file(&mut self, file: &File) {
        if let Some(syntax) = file.syntax {
            put!(self, "syntax = \"{}\";\n", syntax.name());
        }
        if !file.package.is_empty() {
            put!(self, "package {};\n", file.package);
        }
        self.empty_line_before(file.imports.len() + file.public_imports.len());
        for (keyword, paths) in [("import", &file.imports), ("import public", &file.public_imports)] {
            for path in paths {
                put!(self, "{keyword} {};\n", Literal(path));
            }
        }
        self.empty_line_before(file.options.len());
        self.top_level(&file.options, Printer::option_statement);
        self.empty_line_before(file.messages.len() + file.enums.len());
        self.top_level(&file.messages, Printer::message);
        self.top_level(&file.enums, Printer::enumeration);
        self.empty_line_before(file.extends.len());
        self.top_level(&file.extends, Printer::extend);
        self.empty_line_before(file.services.len());
        self.top_level(&file.services, Printer::service);
    }

    fn empty_line_before(&mut self, count: usize) {
        if count > 0 {
            self.end_line("");
        }
    }

    fn top_level<T>(&mut self, items: &[T], print: fn(&mut Printer, &T)) {
        for item in items {
            print(self, item);
        }
    }

    fn message(&mut self, message: &Message) {
        put!(self, "message {} {{", message.name);
        self.section(&message.reserved, |printer, reserved| printer.reserved(reserved));
        self.section(&message.options, Printer::option_statement);
        self.section(&message.fields, Printer::field);
        self.section(&message.oneofs, Printer::oneof);
        self.section(&message.groups, Printer::group);
        self.section(&message.extensions, Printer::extensions);
        self.section(&message.extends, Printer::extend);
        self.empty_line_before(message.messages.len() + message.enums.len());
        self.indented(&message.messages, Printer::message);
        self.indented(&message.enums, Printer::enumeration);
        self.end_line("}");
    }

    fn label(&mut self, label: Option<Label>) {
        if let Some(label) = label {
            put!(self, "{} ", label.name());
        }
    }

    fn field(&mut self, field: &Field) {
        self.label(field.label);
        put!(self, "{} {} = {}", field.kind, field.name, field.number);
        let pseudo_options: Vec<_> = field.pseudo_options().collect();
        self.end_with_options(field.options.iter().chain(&pseudo_options));
    }

    /// Prints a `oneof`, unless its name is empty. Normalization removes an empty `oneof` by clearing its name.
    fn oneof(&mut self, oneof: &Oneof) {
        if !oneof.name.is_empty() {
            put!(self, "oneof {} {{", oneof.name);
            self.section(&oneof.options, Printer::option_statement);
            self.section(&oneof.fields, Printer::field);
            self.section(&oneof.groups, Printer::group);
            self.end_line("}");
        }
    }

    fn group(&mut self, group: &Group) {
        self.label(group.label);
        put!(self, "group {} = {} {{", group.name, group.number);
        self.section(&group.fields, Printer::field);
        self.end_line("}");
    }

    fn reserved(&mut self, reserved: &[Reservation]) {
        for (index, reservation) in reserved.iter().enumerate() {
            let before = if index == 0 { "reserved" } else { "," };
            match reservation {
                Reservation::Numbers(range) => put!(self, "{before} {range}"),
                Reservation::Name(name) => put!(self, "{before} {}", Literal(name)),
            }
        }
        self.end_line(";");
    }

    fn extensions(&mut self, extensions: &Extensions) {
        for (index, range) in extensions.ranges.iter().enumerate() {
            put!(self, "{} {range}", if index == 0 { "extensions" } else { "," });
        }
        self.end_with_options(extensions.options.iter());
    }

    fn extend(&mut self, extend: &Extend) {
        put!(self, "extend {} {{", extend.extendee.written);
        self.section(&extend.fields, Printer::field);
        self.end_line("}");
    }

    fn enumeration(&mut self, enumeration: &Enum) {
        put!(self, "enum {} {{", enumeration.name);
        self.empty_line_before(
            enumeration.reserved.len() + enumeration.options.len() + enumeration.values.len(),
        );
        self.indented(&enumeration.reserved, |printer, reserved| printer.reserved(reserved));
        self.indented(&enumeration.options, Printer::option_statement);
        self.indented(&enumeration.values, |printer, value| {
            put!(printer, "{} = {}", value.name, value.number);
            printer.end_with_options(value.options.iter());
        });
        self.end_line("}");
    }

    fn service(&mut self, service: &Service) {
        put!(self, "service {} {{", service.name);
        self.section(&service.options, Printer::option_statement);
        self.section(&service.methods, Printer::method);
        self.end_line("}");
    }

    fn method(&mut self, method: &Method) {
        let stream = |streaming| if streaming { "stream " } else { "" };
        put!(self, "rpc {} ({}{})", method.name, stream(method.client_streaming), method.input.written);
        put!(self, " returns ({}{})", stream(method.server_streaming), method.output.written);
        if !method.options.is_empty() {
            put!(self, " {{");
            self.section(&method.options, Printer::option_statement);
            put!(self, "}}");
        }
        self.end_line(";");
    }

    fn option_statement(&mut self, setting: &Setting) {
        put!(self, "option ");
        self.setting(setting);
        self.end_line(";");
    }

    fn end_with_options<'a>(&mut self, settings: impl Iterator<Item = &'a Setting>) {
        match settings.collect::<Vec<_>>()[..] {
            [] => {}
            [only] => {
                put!(self, " [");
                self.setting(only);
                put!(self, "]");
            }
            ref several => self.lines(" [", several.iter().copied(), Printer::setting, "]"),
        }
        self.end_line(";");
    }

    fn setting(&mut self, setting: &Setting) {
        let (open, close) = if setting.custom { ("(", ")") } else { ("", "") };
        put!(self, "{open}{}{close}", setting.name);
        for name in &setting.path {
            put!(self, ".{name}");
        }
        put!(self, " = ");
        self.value(&setting.value);
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Text(text) => put!(self, "{}", Literal(text)),
            Value::Number(word) | Value::Word(word) => put!(self, "{word}"),
            Value::List(items) => self.lines("[", items.iter(), Printer::value, "]"),
            Value::Message(fields) => {
                let field = |printer: &mut Printer, (name, value): (&String, &Value)| {
                    // An extension has parentheses in an option's path, and brackets in the text format.
                    match name.strip_prefix('(').and_then(|name| name.strip_suffix(')')) {
                        Some(extension) => put!(printer, "[{extension}]: "),
                        None => put!(printer, "{name}: "),
                    }
                    printer.value(value);
                };
                self.lines("{", fields.iter(), field, "}");
            }
        }
    }

    /// Prints one item a line, with commas between them.
    fn lines<T>(
        &mut self,
        open: &str,
        mut items: impl ExactSizeIterator<Item = T>,
        print: impl Fn(&mut Printer, T),
        close: &str,
    ) {
        self.end_line(open);
        self.depth += 1;
        while let Some(item) = items.next() {
            print(self, item);
            self.end_line(if items.len() == 0 { "" } else { "," });
        }
        self.depth -= 1;
        put!(self, "{close}");
    }
}

//! Prints .proto text in Confluent's layout.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

use super::{
    lexer::{self, quote},
    options,
    tree::{self, Node, qualified},
};

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// The text of each option of a declaration.
macro_rules! settings {
    ($owner:expr) => {
        $owner
            .options
            .iter()
            .flat_map(|set| &set.uninterpreted_option)
            .map(options::text)
            .collect::<Vec<_>>()
    };
}

/// With `normalize`, the file's names must be resolved.
pub(super) fn file(file: &FileDescriptorProto, normalize: bool) -> String {
    let mut printer = Printer {
        file,
        normalize,
        uses: BTreeMap::new(),
    };
    if normalize {
        tree::visit(&mut file.clone(), &mut |_, node| {
            if let Node::TypeName(name) = node {
                *printer.uses.entry(name.clone()).or_default() += 1;
            }
        });
    }
    let mut text = String::new();
    if file.syntax() == "proto3" || (file.syntax() == "proto2" && !normalize) {
        text += &format!("syntax = {};\n", quote(file.syntax()));
    }
    if !file.package().is_empty() {
        text += &format!("package {};\n", file.package());
    }
    let mut scope = Scope::new(file.package().to_owned(), &file.message_type);
    let extends = printer.extends(&file.extension, &mut scope);
    text += &sections(&[
        printer.imports(),
        printer.statements(settings!(file)),
        printer.types(scope, &file.enum_type),
        extends,
        file.service
            .iter()
            .map(|service| printer.service(service))
            .collect(),
    ]);
    indented(&text)
}

struct Printer<'a> {
    file: &'a FileDescriptorProto,
    normalize: bool,
    /// How often the file mentions each type; only counted for the normalised form.
    uses: BTreeMap<String, usize>,
}

/// The messages directly inside a file or a message.
struct Scope<'a> {
    name: String,
    messages: &'a [DescriptorProto],
    /// The indexes of the messages that no map or group field has printed.
    unclaimed: BTreeMap<&'a str, usize>,
    /// The text to print at the position of a claimed message.
    replaced: BTreeMap<usize, String>,
    /// The index of a group in the declaration that is being printed.
    group: Option<usize>,
}

impl<'a> Scope<'a> {
    fn new(name: String, messages: &'a [DescriptorProto]) -> Self {
        let unclaimed = messages
            .iter()
            .map(DescriptorProto::name)
            .zip(0..)
            .collect();
        Self {
            name,
            messages,
            unclaimed,
            replaced: BTreeMap::new(),
            group: None,
        }
    }

    fn claim(&mut self, index: usize) {
        self.unclaimed.remove(self.messages[index].name());
        self.replaced.insert(index, String::new());
    }

    /// Returns a declaration, unless it has a group. That one moves among the messages to keep their indexes.
    fn place(&mut self, declaration: String) -> String {
        let Some(index) = self.group.take() else {
            return declaration;
        };
        self.replaced.insert(index, declaration);
        String::new()
    }
}

impl Printer<'_> {
    fn sorted<T, K: Ord>(
        &self,
        items: impl IntoIterator<Item = T>,
        key: impl FnMut(&T) -> K,
    ) -> Vec<T> {
        let mut items: Vec<_> = items.into_iter().collect();
        if self.normalize {
            items.sort_by_cached_key(key);
        }
        items
    }

    fn imports(&self) -> String {
        let public: BTreeSet<_> = self.file.public_dependency.iter().collect();
        let weak: BTreeSet<_> = self.file.weak_dependency.iter().collect();
        let modifier = |index| {
            if public.contains(&index) {
                "public "
            } else if weak.contains(&index) {
                "weak "
            } else {
                ""
            }
        };
        let mut imports = self.sorted((0..).map(modifier).zip(&self.file.dependency), |import| {
            import.1
        });
        imports.sort_by_key(|import| import.0);
        imports
            .iter()
            .map(|(modifier, name)| format!("import {modifier}{};\n", quote(name)))
            .collect()
    }

    fn statements(&self, settings: Vec<String>) -> String {
        self.by_name(settings)
            .iter()
            .map(|setting| format!("option {setting};\n"))
            .collect()
    }

    fn bracketed(&self, settings: Vec<String>) -> String {
        match self.by_name(settings).as_slice() {
            [] => String::new(),
            [one] => format!(" [{one}]"),
            many => format!(" [\n{}\n]", many.join(",\n")),
        }
    }

    fn by_name(&self, settings: Vec<String>) -> Vec<String> {
        self.sorted(settings, |setting| {
            setting
                .split(' ')
                .next()
                .map(|name| name.replace(['(', ')'], ""))
        })
    }

    fn types(&self, mut scope: Scope<'_>, enums: &[EnumDescriptorProto]) -> String {
        let mut text = String::new();
        for (index, message) in scope.messages.iter().enumerate() {
            text += &scope.replaced.remove(&index).unwrap_or_else(|| {
                format!(
                    "message {} {}",
                    message.name(),
                    self.body(message, &scope.name)
                )
            });
        }
        text.extend(
            enums
                .iter()
                .map(|enumeration| self.enumeration(enumeration)),
        );
        text
    }

    fn body(&self, message: &DescriptorProto, parent: &str) -> String {
        let mut scope = Scope::new(qualified(parent, message.name()), &message.nested_type);
        let mut fields = String::new();
        for field in self.sorted(&message.field, |field| field.number) {
            if tree::oneof(field).is_none() {
                let text = self.field(field, &mut scope);
                fields += &scope.place(text);
            }
        }
        let mut extensions = String::new();
        for numbers in self.sorted(&message.extension_range, |numbers| numbers.start) {
            let range = range(
                numbers.start(),
                numbers.end().saturating_sub(1),
                FIELD_NUMBER_MAX,
            );
            extensions += &format!(
                "extensions {range}{};\n",
                self.bracketed(settings!(numbers))
            );
        }
        let reserved = message
            .reserved_range
            .iter()
            .map(|range| (range.start(), range.end().saturating_sub(1)));
        block(&[
            self.reserved(reserved, FIELD_NUMBER_MAX, &message.reserved_name),
            self.statements(settings!(message)),
            fields,
            self.oneofs(message, &mut scope),
            extensions,
            self.extends(&message.extension, &mut scope),
            self.types(scope, &message.enum_type),
        ])
    }

    fn oneofs(&self, message: &DescriptorProto, scope: &mut Scope<'_>) -> String {
        let mut members: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for field in &message.field {
            if let Some(index) = tree::oneof(field) {
                members.entry(index).or_default().push(field);
            }
        }
        let mut text = String::new();
        for (index, fields) in self.sorted(members, |(_, fields)| {
            fields.iter().map(|field| field.number).min()
        }) {
            let oneof = &message.oneof_decl[index];
            let body = block(&[
                self.statements(settings!(oneof)),
                self.fields(fields, scope),
            ]);
            text += &scope.place(format!("oneof {} {body}", oneof.name()));
        }
        text
    }

    fn extends(&self, fields: &[FieldDescriptorProto], scope: &mut Scope<'_>) -> String {
        let (groups, plain): (Vec<_>, Vec<_>) =
            fields.iter().partition(|field| tree::is_group(field));
        let mut first_use = BTreeMap::new();
        let plain = self.sorted(plain, |field| {
            let next = first_use.len();
            *first_use.entry(field.extendee()).or_insert(next)
        });
        let mut text = String::new();
        for run in plain
            .chunk_by(|left, right| left.extendee == right.extendee)
            .chain(groups.chunks(1))
        {
            let body = block(&[self.fields(run.to_vec(), scope)]);
            text += &scope.place(format!("extend {} {body}", run[0].extendee()));
        }
        text
    }

    fn fields(&self, fields: Vec<&FieldDescriptorProto>, scope: &mut Scope<'_>) -> String {
        // Groups are messages, so they keep their order.
        let fields = self.sorted(fields, |field| {
            if tree::is_group(field) {
                i32::MAX
            } else {
                field.number()
            }
        });
        fields
            .into_iter()
            .map(|field| self.field(field, scope))
            .collect()
    }

    fn field(&self, field: &FieldDescriptorProto, scope: &mut Scope<'_>) -> String {
        let mut settings = settings!(field);
        settings.extend(
            field
                .default_value
                .as_ref()
                .map(|value| format!("default = {}", default(field, value))),
        );
        if let Some(name) = &field.json_name
            && !((self.normalize || field.extendee.is_some()) && *name == json_name(field.name()))
        {
            settings.push(format!("json_name = {}", quote(name)));
        }
        let tail = format!("= {}{}", field.number(), self.bracketed(settings));
        let label = tree::label(field, self.file)
            .map(|label| format!("{label} "))
            .unwrap_or_default();
        if let Some(&index) = scope.unclaimed.get(tree::simple_name(field.type_name())) {
            let message = &scope.messages[index];
            if tree::is_group(field) {
                scope.claim(index);
                scope.group = Some(index);
                return format!(
                    "{label}group {} {tail} {}",
                    message.name(),
                    self.body(message, &scope.name)
                );
            }
            if let Some(entry) = tree::map_entry(message)
                && self.is_map(field, message, &scope.name)
            {
                scope.claim(index);
                return format!(
                    "map<{}> {} {tail};\n",
                    entry.map(tree::type_name).join(", "),
                    field.name()
                );
            }
        }
        format!(
            "{label}{} {} {tail};\n",
            tree::type_name(field),
            field.name()
        )
    }

    /// A declared entry type counts in message indexes, so only the normalised form replaces it with `map<>`.
    fn is_map(&self, field: &FieldDescriptorProto, entry: &DescriptorProto, scope: &str) -> bool {
        if field.label() != Label::Repeated || field.extendee.is_some() {
            return false;
        }
        if tree::is_implicit_entry(entry) {
            return entry.name() == json_name(&format!("_{}Entry", field.name()));
        }
        field.type_name() == format!(".{scope}.{}", entry.name())
            && self.uses.get(field.type_name()) == Some(&1)
    }

    fn reserved(
        &self,
        ranges: impl Iterator<Item = (i32, i32)>,
        max: i32,
        names: &[String],
    ) -> String {
        let ranges = self
            .sorted(ranges, |range| *range)
            .into_iter()
            .map(|(first, last)| range(first, last, max));
        let names = self.sorted(names, |name| *name).into_iter().map(quote);
        ranges
            .chain(names)
            .map(|item| format!("reserved {item};\n"))
            .collect()
    }

    fn enumeration(&self, enumeration: &EnumDescriptorProto) -> String {
        let ranges = enumeration
            .reserved_range
            .iter()
            .map(|range| (range.start(), range.end()));
        let mut text = self.reserved(ranges, i32::MAX, &enumeration.reserved_name);
        text += &self.statements(settings!(enumeration));
        // The first number is the default, so it stays first even if it is not the lowest.
        let default = enumeration.value.first().and_then(|value| value.number);
        for value in self.sorted(&enumeration.value, |value| {
            (value.number != default, value.number, value.name())
        }) {
            text += &format!(
                "{} = {}{};\n",
                value.name(),
                value.number(),
                self.bracketed(settings!(value))
            );
        }
        format!("enum {} {}", enumeration.name(), block(&[text]))
    }

    fn service(&self, service: &ServiceDescriptorProto) -> String {
        let argument =
            |streaming, name| format!("({}{name})", if streaming { "stream " } else { "" });
        let mut methods = String::new();
        for method in &service.method {
            let input = argument(method.client_streaming(), method.input_type());
            let output = argument(method.server_streaming(), method.output_type());
            let options = self.statements(settings!(method));
            let body = if options.is_empty() {
                options
            } else {
                format!(" {{\n{options}}}")
            };
            methods += &format!("rpc {} {input} returns {output}{body};\n", method.name());
        }
        format!(
            "service {} {}",
            service.name(),
            block(&[self.statements(settings!(service)), methods])
        )
    }
}

fn default(field: &FieldDescriptorProto, value: &str) -> String {
    match field.r#type() {
        _ if !field.type_name().is_empty() => value.to_owned(),
        Type::String => quote(value),
        Type::Bytes => quote(lexer::unescape(value)),
        Type::Float => value
            .parse::<f32>()
            .map_or_else(|_| value.to_owned(), lexer::float),
        Type::Double => value
            .parse::<f64>()
            .map_or_else(|_| value.to_owned(), lexer::float),
        _ => value.to_owned(),
    }
}

fn json_name(name: &str) -> String {
    let mut text = String::new();
    let mut upper = false;
    for character in name.chars() {
        if character != '_' {
            text.push(if upper {
                character.to_ascii_uppercase()
            } else {
                character
            });
        }
        upper = character == '_';
    }
    text
}

fn range(first: i32, last: i32, max: i32) -> String {
    if first == last {
        first.to_string()
    } else if last >= max {
        format!("{first} to max")
    } else {
        format!("{first} to {last}")
    }
}

fn sections(parts: &[String]) -> String {
    parts
        .iter()
        .filter(|part| !part.is_empty())
        .flat_map(|part| ["\n", part])
        .collect()
}

fn block(parts: &[String]) -> String {
    format!("{{{}}}\n", sections(parts))
}

fn indented(text: &str) -> String {
    let mut output = String::new();
    let mut depth = 0_usize;
    for line in text.lines() {
        depth = depth.saturating_sub(usize::from(line.starts_with(['}', ']'])));
        // Confluent indents a blank line like the braces around it.
        let indent = "  ".repeat(depth.saturating_sub(usize::from(line.is_empty())));
        output.extend([&indent, line, "\n"]);
        depth += usize::from(line.ends_with(['{', '[']));
    }
    output
}

//! A Protobuf file, its compatible changes, and the ways in which registries print it.

use fastrand::Rng;

use super::super::choose;

/// How a registry has come by a file, and so how it prints it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Apicurio keeps the text, with its comments.
    AsWritten,
    /// Karapace merges reservations, and does not escape strings.
    Karapace,
    /// Confluent's server, from a text.
    Confluent,
    /// Confluent's server, from a descriptor. It spells out the entries of maps.
    ConfluentFromDescriptor,
    /// A text that `protoc` accepts, of which the caller makes a descriptor.
    Descriptor,
}

#[derive(Clone, Debug)]
pub struct File {
    pub package: &'static str,
    pub syntax: &'static str,
    pub messages: Vec<Message>,
}

#[derive(Clone, Debug, Default)]
pub struct Message {
    pub name: String,
    pub fields: Vec<Field>,
    pub nested: Vec<Message>,
    reserved: Vec<Field>,
}

#[derive(Clone, Debug)]
pub struct Field {
    pub name: String,
    pub number: u32,
    pub kind: Kind,
    is_tagged: bool,
    is_in_oneof: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Int64,
    String,
    Map,
    Money,
}

impl File {
    /// The first version has `Shipped`, `Event.Placed` and `Event.Refunded`, each with an `id` and a `note`.
    pub fn first(rng: &mut Rng) -> Self {
        let event = |name: &str| Message {
            name: name.to_owned(),
            fields: vec![Field::new("id", 1, Kind::Int64), Field::new("note", 2, Kind::String)],
            ..Message::default()
        };

        let nested = vec![event("Placed"), event("Refunded")];
        let parent = Message { name: "Event".to_owned(), nested, ..Message::default() };
        Self {
            package: "shop",
            syntax: choose(rng, &["proto2", "proto3"]),
            messages: vec![event("Shipped"), parent],
        }
    }

    /// Makes one change. The first message stays the first, because kafkajs writes only that.
    pub fn change(&mut self, rng: &mut Rng) {
        let number = rng.u32(3..10_000);
        let added = Message { name: format!("Added{number}"), ..Message::default() };

        match rng.u8(..10) {
            0 => self.package = choose(rng, &["prod.shop", "shop-prod.public", ""]),
            1 => self.syntax = "2023",
            2 => self.messages.insert(1, added),
            3 => self.any_message(rng).nested.insert(0, added),
            4 | 5 => {
                let kind = choose(rng, &[Kind::Int64, Kind::Money, Kind::Map, Kind::Map]);
                self.any_message(rng).add_field(Field::new(&format!("added{number}"), number, kind));
            }
            _ => self.any_message(rng).change_field(rng),
        }
    }

    fn any_message(&mut self, rng: &mut Rng) -> &mut Message {
        let position = rng.usize(..self.messages.len());
        let message = &mut self.messages[position];
        if message.nested.is_empty() || rng.bool() {
            return message;
        }

        let position = rng.usize(..message.nested.len());
        &mut message.nested[position]
    }

    /// Whether `protoc` would accept the package and protox the syntax.
    pub fn has_descriptor(&self) -> bool {
        self.syntax != "2023" && !self.package.contains('-')
    }

    pub fn printed(&self, form: Form) -> String {
        let keyword = if self.syntax == "2023" { "edition" } else { "syntax" };
        let mut text = format!("{keyword} = \"{}\";\n", self.syntax);
        if !self.package.is_empty() {
            text += &format!("package {};\n", self.package);
        }
        text += "import \"confluent/meta.proto\";\nimport \"google/type/money.proto\";\nenum State { OPEN = 0; }\n";

        let label = if self.syntax == "proto2" { "optional " } else { "" };
        for message in &self.messages {
            text += &message.printed(form, label);
        }

        if form == Form::AsWritten { text.replace('\n', " // message Comment {\r\n") } else { text }
    }
}

impl Message {
    fn add_field(&mut self, field: Field) {
        if self.fields.iter().chain(&self.reserved).all(|other| other.number != field.number) {
            self.fields.push(field);
        }
    }

    fn change_field(&mut self, rng: &mut Rng) {
        if self.fields.is_empty() {
            return;
        }
        let position = rng.usize(..self.fields.len());
        let field = &mut self.fields[position];

        match rng.u8(..4) {
            0 => field.name += "x",
            1 => field.is_tagged = true,
            2 => field.is_in_oneof = field.kind != Kind::Map,
            _ if field.number != 1 => self.reserved.push(self.fields.remove(position)),
            _ => {}
        }
    }

    pub fn maps(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| field.kind == Kind::Map)
    }

    fn printed(&self, form: Form, label: &str) -> String {
        let mut text = format!("message {} {{\n", self.name);

        for Field { name, number, .. } in &self.reserved {
            text += &match form {
                Form::Karapace => format!("reserved {number}, \"{name}\";\n"),
                _ => format!("reserved {number};\nreserved \"{name}\";\n"),
            };
        }
        for field in &self.fields {
            text += &field.printed(form, label);
        }

        if form == Form::ConfluentFromDescriptor {
            for Field { name, .. } in self.maps() {
                let fields = format!("{label}string key = 1; {label}string value = 2;");
                text += &format!("message E{name}Entry {{ option map_entry = true; {fields} }}\n");
            }
        }
        for nested in &self.nested {
            text += &nested.printed(form, label);
        }
        text + "}\n"
    }
}

impl Field {
    fn new(name: &str, number: u32, kind: Kind) -> Self {
        Self { name: name.to_owned(), number, kind, is_tagged: false, is_in_oneof: false }
    }

    fn printed(&self, form: Form, label: &str) -> String {
        let Self { name, number, .. } = self;
        let label = if self.is_in_oneof { "" } else { label };

        let declared_type = match (self.kind, form) {
            (Kind::Int64, _) => format!("{label}int64"),
            (Kind::String, _) => format!("{label}string"),
            (Kind::Money, Form::AsWritten) => format!("{label}google.type\n.Money"),
            (Kind::Money, _) => format!("{label}.google.type.Money"),
            (Kind::Map, Form::ConfluentFromDescriptor) => format!("repeated E{name}Entry"),
            (Kind::Map, _) => "map<string, string>".to_owned(),
        };
        let options = match (self.is_tagged, form) {
            (false, _) => "",
            (true, Form::AsWritten) => " [(confluent.field_meta).tags = [\"PII\"]]",
            (true, Form::Karapace) => " [\n(confluent.field_meta).doc = \"^\\d+\n}\",\ndeprecated = true\n]",
            (true, _) => " [(confluent.field_meta) = {\ntags: [\n\"PII\"\n]\n}]",
        };

        let field = format!("{declared_type} {name} = {number}{options};\n");
        if self.is_in_oneof { format!("oneof choice{number} {{\n{field}}}\n") } else { field }
    }
}

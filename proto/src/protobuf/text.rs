//! Reads the names, numbers and types in the text of a `.proto` file.
//!
//! It drops whatever does not affect how a message is read: services, reservations and most options. It
//! checks no rule of the language, and skips a statement that it does not understand.

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::uninterpreted_option::NamePart;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto,
    FileDescriptorProto, MessageOptions, OneofDescriptorProto, UninterpretedOption,
};

use super::File;
use super::statements::End::{Block, Semicolon};
use super::statements::{Statement, Statements};
use super::tokens::Token::{self, Symbol, Word};
use super::tokens::{name_of, number_of, string_of};

/// The longest name of a package or a type. Each extension copies the name of the type that it extends.
const MAX_NAME_BYTES: usize = 1024;

/// Fails only if the text is past a limit, or if its tree of messages is uncertain.
pub(super) fn parse(text: &str) -> Result<File, String> {
    let mut parser = Parser { statements: Statements::new(text), is_proto3: false, skipped: None };
    let descriptor = parser.file()?;
    Ok(File { descriptor, is_text: true, skipped: parser.skipped })
}

struct Parser<'t> {
    statements: Statements<'t>,
    is_proto3: bool,
    /// Describes the first statement that was not understood.
    skipped: Option<String>,
}

/// The statement of a field, such as `repeated string tags = 3`.
struct Declaration<'s, 't> {
    label: Option<Label>,
    type_tokens: &'s [Token<'t>],
    name: &'t str,
    number: i32,
}

impl Parser<'_> {
    fn file(&mut self) -> Result<FileDescriptorProto, String> {
        let mut file = FileDescriptorProto::default();

        while let Some(statement) = self.statements.next()? {
            match (without_visibility(&statement.tokens), statement.end) {
                ([Word("syntax"), Symbol('='), syntax @ ..], Semicolon) => {
                    file.syntax = string_of(syntax);
                    self.is_proto3 = file.syntax() == "proto3";
                }
                ([Word("edition"), ..], Semicolon) => file.syntax = Some("editions".to_owned()),
                ([Word("package"), name @ ..], Semicolon) => {
                    file.package = Some(self.name(&statement, name)?);
                }
                ([Word("import"), path @ ..], Semicolon) => add_import(&mut file, path),
                ([Word("message"), name @ ..], Block) => {
                    file.message_type.push(self.message(&statement, name)?);
                }
                ([Word("enum"), name @ ..], Block) => {
                    file.enum_type.push(self.enumeration(&statement, name)?);
                }
                ([Word("extend"), name @ ..], Block) => {
                    let extensions = self.extensions(&statement, name, &mut file.message_type)?;
                    file.extension.extend(extensions);
                }
                ([Word("service"), ..], Block) => self.statements.skip_block()?,
                _ => self.skip(&statement)?,
            }
        }
        Ok(file)
    }

    fn message(&mut self, head: &Statement<'_>, name: &[Token<'_>]) -> Result<DescriptorProto, String> {
        let mut message =
            DescriptorProto { name: Some(self.name(head, name)?), ..DescriptorProto::default() };

        while let Some(statement) = self.statements.next()? {
            match (without_visibility(&statement.tokens), statement.end) {
                ([Word("message"), name @ ..], Block) => {
                    message.nested_type.push(self.message(&statement, name)?);
                }
                ([Word("enum"), name @ ..], Block) => {
                    message.enum_type.push(self.enumeration(&statement, name)?);
                }
                ([Word("oneof"), name @ ..], Block) => self.oneof(&statement, name, &mut message)?,
                ([Word("extend"), name @ ..], Block) => {
                    let extensions = self.extensions(&statement, name, &mut message.nested_type)?;
                    message.extension.extend(extensions);
                }
                ([Word("option"), Word("map_entry"), Symbol('='), Word("true")], Semicolon) => {
                    message.options = Some(spelled_out_map_entry());
                }
                _ => message.field.extend(self.field(&statement, &mut message.nested_type)?),
            }
        }
        Ok(message)
    }

    fn oneof(
        &mut self,
        head: &Statement<'_>,
        name: &[Token<'_>],
        message: &mut DescriptorProto,
    ) -> Result<(), String> {
        let oneof_index = i32::try_from(message.oneof_decl.len()).ok();
        message.oneof_decl.push(OneofDescriptorProto { name: Some(self.name(head, name)?), options: None });

        let fields = self.fields(&mut message.nested_type)?;
        message.field.extend(fields.into_iter().map(|field| FieldDescriptorProto { oneof_index, ..field }));
        Ok(())
    }

    fn extensions(
        &mut self,
        head: &Statement<'_>,
        extendee: &[Token<'_>],
        messages: &mut Vec<DescriptorProto>,
    ) -> Result<Vec<FieldDescriptorProto>, String> {
        let extendee = self.name(head, extendee)?;

        let mut fields = self.fields(messages)?;
        for field in &mut fields {
            field.extendee = Some(extendee.clone());
        }
        Ok(fields)
    }

    /// Reads a block that has only fields.
    fn fields(&mut self, messages: &mut Vec<DescriptorProto>) -> Result<Vec<FieldDescriptorProto>, String> {
        let mut fields = Vec::new();
        while let Some(statement) = self.statements.next()? {
            fields.extend(self.field(&statement, messages)?);
        }
        Ok(fields)
    }

    /// Reads a field, or skips another statement. As in `protoc`, a map or a group adds its type to
    /// `messages`.
    fn field(
        &mut self,
        statement: &Statement<'_>,
        messages: &mut Vec<DescriptorProto>,
    ) -> Result<Option<FieldDescriptorProto>, String> {
        let Some(Declaration { label, type_tokens, name, number }) = Declaration::of(&statement.tokens)
        else {
            self.skip(statement)?;
            return Ok(None);
        };

        let field = match (type_tokens, statement.end) {
            ([Word("group")], Block) => {
                messages.push(self.message(statement, &[Word(name)])?);
                let field = typed_field(&name.to_ascii_lowercase(), number, label, &[Word(name)]);
                field.map(|field| FieldDescriptorProto { r#type: Some(Type::Group.into()), ..field })
            }
            ([Word("map"), Symbol('<'), types @ .., Symbol('>')], Semicolon) => {
                map_field(name, number, types, messages)
            }
            (_, Semicolon) => typed_field(name, number, label, type_tokens),
            _ => None,
        };
        let Some(mut field) = field else {
            self.skip(statement)?;
            return Ok(None);
        };

        field.json_name = json_name(&statement.options);
        if self.is_proto3 && label == Some(Label::Optional) {
            field.proto3_optional = Some(true);
        }
        Ok(Some(field))
    }

    fn enumeration(
        &mut self,
        head: &Statement<'_>,
        name: &[Token<'_>],
    ) -> Result<EnumDescriptorProto, String> {
        let name = Some(self.name(head, name)?);

        let mut values = Vec::new();
        while let Some(statement) = self.statements.next()? {
            if let ([Word(name), Symbol('='), number @ ..], Semicolon) =
                (&statement.tokens[..], statement.end)
                && let number @ Some(_) = number_of(number)
            {
                values.push(EnumValueDescriptorProto {
                    name: Some((*name).to_owned()),
                    number,
                    options: None,
                });
            } else {
                self.skip(&statement)?;
            }
        }
        Ok(EnumDescriptorProto { name, value: values, ..EnumDescriptorProto::default() })
    }

    fn name(&self, statement: &Statement<'_>, tokens: &[Token<'_>]) -> Result<String, String> {
        match name_of(tokens) {
            Some(name) if name.len() <= MAX_NAME_BYTES => Ok(name),
            Some(_) => {
                let message = format!("a name is past the limit of {MAX_NAME_BYTES} bytes");
                Err(self.statements.error(statement.offset, &message))
            }
            None => Err(self.statements.error(statement.offset, "expected a name")),
        }
    }

    /// Skips a statement that is not needed or not understood.
    fn skip(&mut self, statement: &Statement<'_>) -> Result<(), String> {
        if let ([Word("option" | "reserved" | "extensions"), ..], Semicolon) =
            (&statement.tokens[..], statement.end)
        {
            return Ok(());
        }

        let describe = || self.statements.error(statement.offset, "this statement is not understood");

        // If this were a message, the indexes of all later ones would be wrong.
        let may_be_message = statement.end == Block && statement.tokens.contains(&Word("message"));
        if may_be_message {
            return Err(describe());
        }

        if self.skipped.is_none() {
            self.skipped = Some(describe());
        }
        if statement.end == Block {
            self.statements.skip_block()?;
        }
        Ok(())
    }
}

impl<'s, 't> Declaration<'s, 't> {
    fn of(tokens: &'s [Token<'t>]) -> Option<Self> {
        let [before_name @ .., Word(name), Symbol('='), number] = tokens else { return None };
        let number = number_of(&[*number])?;

        let (label, type_tokens) = match before_name {
            [Word("optional"), rest @ ..] => (Some(Label::Optional), rest),
            [Word("required"), rest @ ..] => (Some(Label::Required), rest),
            [Word("repeated"), rest @ ..] => (Some(Label::Repeated), rest),
            [Word("option"), ..] => return None,
            all => (None, all),
        };
        Some(Self { label, type_tokens, name, number })
    }
}

/// Removes the `export` or `local` that may precede a type since edition 2024.
fn without_visibility<'s, 't>(tokens: &'s [Token<'t>]) -> &'s [Token<'t>] {
    match tokens {
        [Word("export" | "local"), rest @ ..] => rest,
        all => all,
    }
}

fn add_import(file: &mut FileDescriptorProto, tokens: &[Token<'_>]) {
    let path = match tokens {
        [Word("public"), path @ ..] => {
            file.public_dependency.extend(i32::try_from(file.dependency.len()));
            path
        }
        [Word("weak" | "option"), path @ ..] => path,
        path => path,
    };
    file.dependency.push(string_of(path).unwrap_or_default());
}

fn typed_field(
    name: &str,
    number: i32,
    label: Option<Label>,
    type_tokens: &[Token<'_>],
) -> Option<FieldDescriptorProto> {
    let type_name = name_of(type_tokens)?;
    let scalar = scalar_type(&type_name);

    Some(FieldDescriptorProto {
        name: Some(name.to_owned()),
        number: Some(number),
        label: Some(label.unwrap_or(Label::Optional).into()),
        r#type: scalar.map(Into::into),
        type_name: scalar.is_none().then_some(type_name),
        ..FieldDescriptorProto::default()
    })
}

fn scalar_type(name: &str) -> Option<Type> {
    if name.contains(char::is_uppercase) {
        return None;
    }

    let scalar = Type::from_str_name(&format!("TYPE_{}", name.to_ascii_uppercase()))?;
    (!matches!(scalar, Type::Message | Type::Enum | Type::Group)).then_some(scalar)
}

/// Returns the field of `map<K, V> unit_prices`, and adds its entry `UnitPricesEntry` to `messages`.
fn map_field(
    name: &str,
    number: i32,
    types: &[Token<'_>],
    messages: &mut Vec<DescriptorProto>,
) -> Option<FieldDescriptorProto> {
    let comma = types.iter().position(|token| *token == Symbol(','))?;
    let key = typed_field("key", 1, None, &types[..comma])?;
    let value = typed_field("value", 2, None, &types[comma + 1..])?;

    let entry_name = format!("{}Entry", camel_case(&format!("_{name}")));
    let field = typed_field(name, number, Some(Label::Repeated), &[Word(&entry_name)])?;

    messages.push(DescriptorProto {
        name: Some(entry_name),
        field: vec![key, value],
        options: Some(MessageOptions { map_entry: Some(true), ..MessageOptions::default() }),
        ..DescriptorProto::default()
    });
    Some(field)
}

/// The options of a map's entry that the text defines itself. `map_entry` is only set on those that the
/// parser adds.
fn spelled_out_map_entry() -> MessageOptions {
    let option = UninterpretedOption {
        name: vec![NamePart { name_part: "map_entry".to_owned(), is_extension: false }],
        identifier_value: Some("true".to_owned()),
        ..UninterpretedOption::default()
    };
    MessageOptions { uninterpreted_option: vec![option], ..MessageOptions::default() }
}

/// Whether a message with these options is the entry of a map, whether or not a text has spelled it out.
pub fn is_map_entry(options: &MessageOptions) -> bool {
    let is_spelled_out = options.uninterpreted_option.iter().any(|option| {
        matches!(&option.name[..], [name] if name.name_part == "map_entry")
            && option.identifier_value() == "true"
    });
    options.map_entry() || is_spelled_out
}

fn json_name(options: &[Token<'_>]) -> Option<String> {
    options.split(|token| *token == Symbol(',')).find_map(|option| match option {
        [Word("json_name"), Symbol('='), name @ ..] => string_of(name),
        _ => None,
    })
}

/// Converts `unit_price` to `unitPrice`, as `protoc` does.
pub(super) fn camel_case(name: &str) -> String {
    let mut parts = name.split('_');
    let mut converted = parts.next().unwrap_or_default().to_owned();

    for part in parts {
        let mut letters = part.chars();
        converted.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        converted.push_str(letters.as_str());
    }
    converted
}

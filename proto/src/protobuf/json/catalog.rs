//! The types of several files, in a tree of their names.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto};

use super::built_in::{self, BUILT_IN};
use super::imports::Imports;
use crate::protobuf::File;
use crate::protobuf::text::{camel_case, is_map_entry};

/// The position of the scope that contains all packages.
const ROOT: usize = 0;
/// How many enclosing scopes are searched for a name. Only a package of very many parts has more.
const MAX_SEARCHED: usize = 128;

/// The messages and enums of several files. It also knows those that registries have built in.
#[derive(Debug)]
pub struct Catalog {
    scopes: Vec<Scope>,
    imports: Imports,
}

/// A package, a message or an enum.
#[derive(Debug, Default)]
struct Scope {
    name: String,
    parent: Option<usize>,
    children: HashMap<String, usize>,
    /// It is `None` for a package.
    definition: Option<Definition>,
    /// The position of the file that has its definition.
    file: usize,
}

#[derive(Debug)]
pub(super) enum Definition {
    Message(Message),
    /// The first name of each number.
    Enum(BTreeMap<i32, String>),
}

#[derive(Debug)]
pub(super) struct Message {
    pub(super) fields: BTreeMap<u32, Field>,
    pub(super) is_map_entry: bool,
    /// A statement of its file that was not understood, and may be one of its fields.
    pub(super) skipped: Option<Arc<str>>,
}

#[derive(Debug)]
pub(super) struct Field {
    /// Its key in JSON. For an extension, this is its own name, which is printed after that of its scope.
    name: String,
    /// The scope in which it is declared.
    scope: usize,
    /// The position of the file in which it is declared.
    file: usize,
    pub(super) declared_type: DeclaredType,
    pub(super) is_repeated: bool,
    pub(super) is_extension: bool,
    /// Whether a zero differs from an absent value, which it does not in a plain field of proto3.
    pub(super) has_presence: bool,
    pub(super) oneof: Option<i32>,
}

#[derive(Debug)]
pub(super) enum DeclaredType {
    Scalar(Type),
    Named(String),
}

/// A message or an enum, with the catalog that defines it.
#[derive(Clone, Copy)]
pub(super) struct Found<'c> {
    catalog: &'c Catalog,
    scope: usize,
    pub(super) definition: &'c Definition,
}

/// What the definitions of one file have in common.
struct Origin {
    /// The file's position.
    file: usize,
    is_proto3: bool,
    skipped: Option<Arc<str>>,
}

/// An extension, whose message may be in a file that has not been added yet.
struct Extension {
    extendee: String,
    number: u32,
    field: Field,
}

impl Catalog {
    /// Collects the types of these files. If several define a name, the first one applies.
    pub fn new(files: impl IntoIterator<Item = File>) -> Self {
        let mut files: Vec<File> = files.into_iter().collect();

        // The files may extend built-in types, or name them relative to the package `google`.
        let paths: BTreeSet<String> =
            files.iter().flat_map(|file| &file.descriptor.dependency).cloned().collect();
        files.extend(built_in::imported(&paths));

        let descriptors: Vec<_> = files.iter().map(|file| &file.descriptor).collect();
        let mut catalog = Self { scopes: vec![Scope::default()], imports: Imports::new(&descriptors) };

        let mut extensions = Vec::new();
        for (position, file) in files.into_iter().enumerate() {
            catalog.add_file(position, file, &mut extensions);
        }

        for extension in extensions {
            catalog.add_extension(extension);
        }
        catalog
    }

    /// Whether a message has this full name.
    pub fn has_message(&self, full_name: &str) -> bool {
        self.find(full_name).is_some_and(|found| matches!(found.definition, Definition::Message(_)))
    }

    /// The full names of the messages of its files.
    pub fn message_names(&self) -> impl Iterator<Item = String> {
        let is_message =
            |scope: &usize| matches!(self.scopes[*scope].definition, Some(Definition::Message(_)));
        (0..self.scopes.len()).filter(is_message).map(|scope| self.full_name(scope))
    }

    /// Finds a type by its full name.
    pub(super) fn find(&self, full_name: &str) -> Option<Found<'_>> {
        let full_name = full_name.trim_start_matches('.');
        self.descend(ROOT, full_name).or_else(|| BUILT_IN.descend(ROOT, full_name))
    }

    /// Looks for a name in the scope of a field, and then in the scopes around it. A name that starts with a
    /// dot is a full name. A type that the field's file has not imported is the last resort.
    fn resolve(&self, field: &Field, name: &str) -> Option<Found<'_>> {
        if let Some(full_name) = name.strip_prefix('.') {
            return self.descend(ROOT, full_name);
        }

        let searched = || self.ancestry(field.scope).take(MAX_SEARCHED);
        let candidates = || searched().filter_map(|enclosing| self.descend(enclosing, name));

        let is_imported = |found: &Found<'_>| self.imports.can_see(field.file, self.scopes[found.scope].file);
        candidates().find(is_imported).or_else(|| candidates().next())
    }

    fn descend(&self, mut scope: usize, name: &str) -> Option<Found<'_>> {
        for part in name.split('.') {
            scope = *self.scopes[scope].children.get(part)?;
        }

        let definition = self.scopes[scope].definition.as_ref()?;
        Some(Found { catalog: self, scope, definition })
    }

    /// A scope and those around it, innermost first.
    fn ancestry(&self, scope: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(scope), |scope| self.scopes[*scope].parent)
    }

    fn full_name(&self, scope: usize) -> String {
        let named = self.ancestry(scope).filter(|scope| *scope != ROOT);
        let mut parts: Vec<&str> = named.map(|scope| self.scopes[scope].name.as_str()).collect();

        parts.reverse();
        parts.join(".")
    }

    fn add_file(&mut self, position: usize, file: File, extensions: &mut Vec<Extension>) {
        let File { descriptor, skipped, .. } = file;
        let origin = Origin {
            file: position,
            is_proto3: descriptor.syntax() == "proto3",
            skipped: skipped.map(Arc::from),
        };
        let package = self.add_scope(ROOT, descriptor.package());

        for message in &descriptor.message_type {
            self.add_message(package, message, &origin, extensions);
        }
        for enumeration in &descriptor.enum_type {
            self.add_enum(package, enumeration, &origin);
        }
        extensions.extend(descriptor.extension.iter().map(|field| Extension::new(package, field, &origin)));
    }

    fn add_message(
        &mut self,
        parent: usize,
        message: &DescriptorProto,
        origin: &Origin,
        extensions: &mut Vec<Extension>,
    ) {
        let scope = self.add_scope(parent, message.name());
        self.define(scope, Definition::Message(Message::new(scope, message, origin)), origin);

        for nested in &message.nested_type {
            self.add_message(scope, nested, origin, extensions);
        }
        for enumeration in &message.enum_type {
            self.add_enum(scope, enumeration, origin);
        }
        extensions.extend(message.extension.iter().map(|field| Extension::new(scope, field, origin)));
    }

    fn add_enum(&mut self, parent: usize, enumeration: &EnumDescriptorProto, origin: &Origin) {
        let mut names = BTreeMap::new();
        for value in &enumeration.value {
            names.entry(value.number()).or_insert_with(|| value.name().to_owned());
        }

        let scope = self.add_scope(parent, enumeration.name());
        self.define(scope, Definition::Enum(names), origin);
    }

    fn define(&mut self, scope: usize, definition: Definition, origin: &Origin) {
        let scope = &mut self.scopes[scope];
        if scope.definition.is_none() {
            scope.definition = Some(definition);
            scope.file = origin.file;
        }
    }

    fn add_extension(&mut self, Extension { extendee, number, field }: Extension) {
        let Some(Found { scope, .. }) = self.resolve(&field, &extendee) else { return };

        if let Some(Definition::Message(message)) = &mut self.scopes[scope].definition {
            message.fields.entry(number).or_insert(field);
        }
    }

    /// Returns the scope of a name with or without dots, and adds it if it is new.
    fn add_scope(&mut self, mut scope: usize, name: &str) -> usize {
        for part in name.split('.').filter(|part| !part.is_empty()) {
            let new_scope = self.scopes.len();
            let child = *self.scopes[scope].children.entry(part.to_owned()).or_insert(new_scope);

            if child == new_scope {
                self.scopes.push(Scope { name: part.to_owned(), parent: Some(scope), ..Scope::default() });
            }
            scope = child;
        }
        scope
    }
}

impl<'c> Found<'c> {
    /// Finds the type that a field of this message names.
    pub(super) fn type_of(self, field: &Field, type_name: &str) -> Option<Found<'c>> {
        self.catalog.resolve(field, type_name).or_else(|| BUILT_IN.find(type_name))
    }

    /// The key in JSON of a field of this message.
    pub(super) fn key_of(self, field: &Field) -> String {
        match field.scope {
            _ if !field.is_extension => field.name.clone(),
            ROOT => format!("[{}]", field.name),
            scope => format!("[{}.{}]", self.catalog.full_name(scope), field.name),
        }
    }

    /// Returns the type's own name, such as `Timestamp`, if it is in the package `google.protobuf`.
    pub(super) fn name_in_google_protobuf(self) -> Option<&'c str> {
        let scopes = &self.catalog.scopes;
        let enclosing = self.catalog.ancestry(self.scope).skip(1).map(|scope| scopes[scope].name.as_str());
        enclosing.eq(["protobuf", "google", ""]).then_some(&scopes[self.scope].name)
    }
}

impl Message {
    fn new(scope: usize, descriptor: &DescriptorProto, origin: &Origin) -> Self {
        let mut uses_of_key: HashMap<String, usize> = HashMap::new();
        for field in &descriptor.field {
            *uses_of_key.entry(json_name(field)).or_default() += 1;
        }

        let mut fields = BTreeMap::new();
        for declared in &descriptor.field {
            let mut field = Field::new(scope, declared, origin);
            field.has_presence = !origin.is_proto3 || declared.proto3_optional() || field.oneof.is_some();

            // `order_id` and `orderId` would have the same key, so both keep their names
            let key = json_name(declared);
            if uses_of_key[&key] == 1 {
                field.name = key;
            }
            fields.insert(declared.number().cast_unsigned(), field);
        }

        let is_map_entry = descriptor.options.as_ref().is_some_and(is_map_entry);
        Self { fields, is_map_entry, skipped: origin.skipped.clone() }
    }
}

impl Field {
    fn new(scope: usize, descriptor: &FieldDescriptorProto, origin: &Origin) -> Self {
        let declared_type = match descriptor.type_name() {
            "" => DeclaredType::Scalar(descriptor.r#type()),
            name => DeclaredType::Named(name.to_owned()),
        };

        Self {
            name: descriptor.name().to_owned(),
            scope,
            file: origin.file,
            declared_type,
            is_repeated: descriptor.label() == Label::Repeated,
            is_extension: false,
            has_presence: true,
            oneof: descriptor.oneof_index,
        }
    }
}

impl Extension {
    fn new(scope: usize, descriptor: &FieldDescriptorProto, origin: &Origin) -> Self {
        Self {
            extendee: descriptor.extendee().to_owned(),
            number: descriptor.number().cast_unsigned(),
            field: Field { is_extension: true, oneof: None, ..Field::new(scope, descriptor, origin) },
        }
    }
}

fn json_name(field: &FieldDescriptorProto) -> String {
    field.json_name.clone().unwrap_or_else(|| camel_case(field.name()))
}

//! The files that registries know without a reference.

use prost_types::{DescriptorProto, FileDescriptorProto};

use super::File;

/// The messages at the top level of each file, in their order. Its package is the name of its folder.
pub(super) const OUTLINES: [(&str, &str); 25] = [
    ("confluent/type/decimal.proto", "Decimal"),
    ("confluent/type/variant.proto", "Variant"),
    ("google/protobuf/any.proto", "Any"),
    ("google/protobuf/api.proto", "Api Method Mixin"),
    ("google/protobuf/duration.proto", "Duration"),
    ("google/protobuf/empty.proto", "Empty"),
    ("google/protobuf/field_mask.proto", "FieldMask"),
    ("google/protobuf/source_context.proto", "SourceContext"),
    ("google/protobuf/struct.proto", "Struct Value ListValue"),
    ("google/protobuf/timestamp.proto", "Timestamp"),
    ("google/protobuf/type.proto", "Type Field Enum EnumValue Option"),
    (
        "google/protobuf/wrappers.proto",
        "DoubleValue FloatValue Int64Value UInt64Value Int32Value UInt32Value BoolValue StringValue \
         BytesValue",
    ),
    ("google/type/color.proto", "Color"),
    ("google/type/date.proto", "Date"),
    ("google/type/datetime.proto", "DateTime TimeZone"),
    ("google/type/decimal.proto", "Decimal"),
    ("google/type/expr.proto", "Expr"),
    ("google/type/fraction.proto", "Fraction"),
    ("google/type/interval.proto", "Interval"),
    ("google/type/latlng.proto", "LatLng"),
    ("google/type/money.proto", "Money"),
    ("google/type/phone_number.proto", "PhoneNumber"),
    ("google/type/postal_address.proto", "PostalAddress"),
    ("google/type/quaternion.proto", "Quaternion"),
    ("google/type/timeofday.proto", "TimeOfDay"),
];

impl File {
    /// Returns a file that registries know without a reference, with only the names of its messages.
    pub fn built_in_outline(path: &str) -> Option<Self> {
        let (_, names) = OUTLINES.iter().find(|(built_in, _)| *built_in == path)?;
        let (folder, _) = path.rsplit_once('/')?;

        let message =
            |name: &str| DescriptorProto { name: Some(name.to_owned()), ..DescriptorProto::default() };
        Some(Self::from(FileDescriptorProto {
            package: Some(folder.replace('/', ".")),
            message_type: names.split(' ').map(message).collect(),
            ..FileDescriptorProto::default()
        }))
    }
}

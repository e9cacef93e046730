//! The forms in which a builder takes several properties at once.

use super::ConsumerConfigBuilder;

/// What [`ConsumerConfigBuilder::properties`] takes: the text of a Java `.properties` file, a map, or any
/// other pairs of a key and a value.
///
/// The compiler infers `Item`, which only tells these forms apart.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is neither the text of a properties file nor pairs of strings",
    label = "pass a `&str`, or a map or other pairs whose keys and values are `String` or `&str`"
)]
pub trait Properties<Item> {
    #[doc(hidden)]
    fn set_in(self, builder: ConsumerConfigBuilder) -> ConsumerConfigBuilder;
}

impl<T: AsRef<str>> Properties<()> for T {
    fn set_in(self, builder: ConsumerConfigBuilder) -> ConsumerConfigBuilder {
        builder.properties_of_text(self.as_ref())
    }
}

impl<K: AsRef<str>, V: AsRef<str>, P: IntoIterator<Item = (K, V)>> Properties<(K, V)> for P {
    fn set_in(self, builder: ConsumerConfigBuilder) -> ConsumerConfigBuilder {
        self.into_iter().fold(builder, |builder, (key, value)| builder.property(key.as_ref(), value.as_ref()))
    }
}

impl<'a, K: AsRef<str>, V: AsRef<str>, P: IntoIterator<Item = &'a (K, V)>> Properties<&'a (K, V)> for P {
    fn set_in(self, builder: ConsumerConfigBuilder) -> ConsumerConfigBuilder {
        builder.properties(self.into_iter().map(|(key, value)| (key, value)))
    }
}

//! The macro behind the table of properties.

/// Declares every property once.
///
/// Generates `ConsumerConfig`, its builder and the `TABLE` used for parsing. The header of `table.rs`
/// explains the syntax of an entry. A property under `not_acted_on` has no field: its value is parsed, and
/// then ignored with a warning.
macro_rules! declare {
    (
        acted_on { $(
            $field:ident: $ty:ty $(, set by $given:ty)? {
                $key:literal, $unit:literal, default $default:literal $(=> $expression:expr)?
                $(, check $check:expr)?;
                $about:literal
            }
        )+ }
        not_acted_on { $(
            $other:literal: $other_ty:ty, $other_unit:literal, default $other_default:literal;
            $other_about:literal
        )+ }
    ) => {
        /// A validated consumer configuration.
        ///
        /// Create one with [`ConsumerConfig::builder`], [`ConsumerConfig::from_env`],
        /// [`ConsumerConfig::from_properties`] or [`ConsumerConfig::from_pairs`].
        ///
        /// Without ZooKeeper, the field `zookeeper_connect` holds a placeholder, and
        /// `ConsumerConfig::zookeeper` returns `None`.
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct ConsumerConfig { $(
            #[doc = describe!($key, $unit, $default, $about)]
            pub $field: $ty,
        )+
            /// TLS, SASL and ZooKeeper credentials.
            pub security: SecurityConfig,
            /// The assignors that the member offers to a broker group, in order of preference. With
            /// [`Coordination::Kafka`] they come from `partition.assignment.strategy`.
            pub assignors: Vec<Assignor>,
            /// Whether `partition.assignment.strategy` applies to a broker group, and was not set.
            pub(super) has_default_assignors: bool,
            /// Whether the application has set `auto.offset.reset`.
            pub(super) has_offset_reset: bool,
            /// Whether the application has set `isolation.level`.
            pub(super) has_isolation_level: bool,
            /// The warnings that `build` could not return, for a member to log.
            pub(super) unreported: Unreported,
            /// The settings of the schema registry. An error affects only a program that uses a registry.
            pub(super) registry: Result<RegistryConfig, ConfigError>,
        }

        /// Builds a [`ConsumerConfig`] from typed values or properties. `build` reports any errors.
        #[derive(Clone, Debug, Default)]
        pub struct ConsumerConfigBuilder {
            $( pub(super) $field: Option<$ty>, )+
            /// The value of `enable.auto.commit`.
            pub(super) java_auto_commit: Option<Result<bool, String>>,
            /// `delivery.timeout.ms`, which only a producer has.
            pub(super) delivery_timeout: Option<Duration>,
            /// `max.block.ms`, which only a producer has.
            pub(super) max_block: Option<Duration>,
            /// Every key that was set, with its latest text; `None` if that value was typed.
            pub(super) given: BTreeMap<String, Option<Secret>>,
            // `coordinate` fills in these two for the fields of `ConsumerConfig` with the same names.
            pub(super) assignors: Vec<Assignor>,
            pub(super) has_default_assignors: bool,
            pub(super) security: SecurityBuilder,
            pub(super) providers: Providers,
            /// The values that `finish` parses, because they depend on the providers or the security
            /// protocol, which may be set after them.
            pub(super) deferred: BTreeMap<String, Secret>,
            /// The errors so far.
            pub(super) problems: Vec<ConfigError>,
            /// The warnings so far.
            pub(super) notices: Vec<PropertyNotice>,
            /// Decides whether messages may show the next unknown key.
            pub(super) previous: Previous,
            pub(super) variables: super::env::Variables,
            pub(super) strict: bool,
        }

        impl ConsumerConfigBuilder {
            $(
                #[doc = describe!($key, $unit, $default, $about)]
                pub fn $field(
                    mut self,
                    value: impl TryInto<first!($($given,)? $ty), Error: Display>,
                ) -> Self {
                    self.deferred.remove($key);
                    self.given.insert($key.to_owned(), None);

                    match convert_argument::<first!($($given,)? $ty), _>(value) {
                        Ok(value) => self.$field = Some(value.into()),
                        Err(why) => self.problems.push(ConfigError::invalid($key, why)),
                    }
                    self
                }
            )+

            /// Fills in the defaults and checks each property by itself.
            pub(super) fn resolve(self, security: SecurityConfig) -> (ConsumerConfig, Vec<ConfigError>) {
                let mut problems = self.problems;
                let has_offset_reset = self.auto_offset_reset.is_some();
                let has_isolation_level = self.isolation_level.is_some();

                $(
                    let $field: $ty = match self.$field {
                        Some(value) => {
                            $(
                                if let Err(why) = $check(&value) {
                                    problems.push(ConfigError::invalid($key, why));
                                }
                            )?
                            value
                        }
                        None => {
                            let has_error = problems.iter().any(|problem| problem.property() == Some($key));
                            if $default == REQUIRED && !has_error {
                                problems.push(ConfigError::Missing { property: $key });
                            }
                            default!($default $(, $expression)?)
                        }
                    };
                )+

                let registry = self.security.registry(&self.providers, &security);
                let config = ConsumerConfig {
                    $($field,)+
                    security,
                    assignors: self.assignors,
                    has_default_assignors: self.has_default_assignors,
                    has_offset_reset,
                    has_isolation_level,
                    unreported: Unreported::default(),
                    registry,
                };

                (config, problems)
            }
        }

        pub(super) const TABLE: &[Property] = &[
            $( Property {
                key: $key, unit: $unit, default: $default, about: $about,
                effect: Effect::Full,
                set: |builder, text| {
                    builder.$field = Some(PropertyValue::parse(text)?);
                    Ok(())
                },
            }, )+
            $( Property {
                key: $other, unit: $other_unit, default: $other_default, about: $other_about,
                effect: Effect::None,
                set: |_, text| <$other_ty>::parse(text).map(|_| ()),
            }, )+
        ];
    };
}

/// Expands to the first of its types, so that an optional type can override the one after it.
macro_rules! first {
    ($first:ty $(, $rest:ty)*) => {
        $first
    };
}

/// The default of a property: its expression if it has one, or else its parsed text.
macro_rules! default {
    ($text:literal) => {
        parse_default($text)
    };
    ($text:literal, $expression:expr) => {
        $expression
    };
}

/// The doc comment of a property's field and of its setter.
macro_rules! describe {
    ($key:literal, $unit:literal, $default:literal, $about:literal) => {
        concat!($about, "\n\nProperty `", $key, "` (", $unit, "), default: ", $default, ".")
    };
}

pub(super) use {declare, default, describe, first};

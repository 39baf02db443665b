//! Macro for enums whose variants have names in plans, in histories and on the command line.

/// Defines an enum from a list of variants. The macro also implements `ALL`, `name`, `FromStr` and the serde traits.
/// `FromStr` ignores the letter case and surrounding spaces. With `#[serde(try_from = "String")]`, serde does too.
/// The text after the enum's name, for example `fault`, describes the enum in error messages.
macro_rules! named_enum {
    (
        $(#[$meta:meta])*
        pub enum $Enum:ident: $what:literal {
            $($(#[$attribute:meta])* $Variant:ident = $name:literal,)+
        }
    ) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        $(#[$meta])*
        pub enum $Enum {
            $($(#[$attribute])* #[serde(rename = $name)] $Variant,)+
        }

        impl $Enum {
            /// All variants in order.
            pub const ALL: [$Enum; [$($name),+].len()] = [$($Enum::$Variant),+];

            /// Name of the variant in plans, in histories and on the command line.
            pub const fn name(self) -> &'static str {
                match self {
                    $($Enum::$Variant => $name,)+
                }
            }
        }

        #[cfg(feature = "schema")]
        impl schemars::JsonSchema for $Enum {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($Enum).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({"enum": [$($name),+]})
            }
        }

        impl TryFrom<String> for $Enum {
            type Error = String;
            fn try_from(name: String) -> Result<$Enum, String> {
                name.parse()
            }
        }

        impl std::str::FromStr for $Enum {
            type Err = String;
            fn from_str(s: &str) -> Result<$Enum, String> {
                $Enum::ALL.into_iter().find(|each| each.name().eq_ignore_ascii_case(s.trim())).ok_or_else(|| {
                    let expected = $crate::mistyped::expected(s, $Enum::ALL.map($Enum::name));
                    format!(concat!("unknown ", $what, " '{}': {}"), s, expected)
                })
            }
        }
    };
}
pub(crate) use named_enum;

//! A lenient JSON deserializer for hand-written manifests.
//!
//! - A null field is treated as missing.
//! - An integer is accepted where a string is expected.
//! - A null in a string map becomes an empty string, as in Kubernetes. Dropping the entry would make a
//!   label selector match more Pods.
//!
//! Errors include the field path: `networking.allowedClients[0].podSelector: invalid type: …`.

use std::fmt;

use serde::de::value::{BorrowedStrDeserializer, StrDeserializer};
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Unexpected, Visitor,
};
use serde::forward_to_deserialize_any;
use serde_json::{Number, Value};

/// Deserializes a value leniently.
///
/// # Errors
/// Returns the path of the first invalid field and the reason.
pub fn read<'de, T: Deserialize<'de>>(value: &'de Value) -> Result<T, Unread> {
    T::deserialize(Lenient(value))
}

/// The error for a field that could not be read: its path and the reason.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unread {
    /// Field path relative to the root value, such as `users[0].name`. Empty for the root itself.
    pub path: String,
    /// Why the field is invalid.
    pub why: String,
}

impl Unread {
    /// Prefixes the error's path with the parent field `name`.
    #[must_use]
    pub fn within(self, name: &str) -> Self {
        let path = match self.path.as_str() {
            "" => name.to_owned(),
            path if path.starts_with('[') => format!("{name}{path}"),
            path => format!("{name}.{path}"),
        };
        Self { path, ..self }
    }
}

impl fmt::Display for Unread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.as_str() {
            "" => f.write_str(&self.why),
            path => write!(f, "{path}: {}", self.why),
        }
    }
}

impl std::error::Error for Unread {}

impl serde::de::Error for Unread {
    fn custom<T: fmt::Display>(why: T) -> Self {
        Self { path: String::new(), why: why.to_string() }
    }
}

/// The deserializer behind [`read`].
#[derive(Clone, Copy, Debug)]
pub struct Lenient<'de>(pub &'de Value);

impl<'de> Lenient<'de> {
    /// Deserializes a string, converting integers. Floats are rejected because YAML parsing may have
    /// changed them: `1.10` arrives as `1.1`.
    fn deserialize_text<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unread> {
        match self.0 {
            Value::Number(number) if !number.is_f64() => visitor.visit_string(number.to_string()),
            Value::Null => visitor.visit_str(""),
            _ => self.deserialize_any(visitor),
        }
    }
}

/// Returns the number as an integer, if it is one. `3.0` counts as 3, as in the API server.
fn as_integer(number: &Number) -> Option<i64> {
    number.as_i64().or_else(|| {
        // An `f64` represents every integer exactly only up to 2^53, just above 9e15.
        let exact = number.as_f64().filter(|f| number.is_f64() && f.fract() == 0.0 && f.abs() < 9e15)?;
        format!("{exact:.0}").parse().ok()
    })
}

impl<'de> Deserializer<'de> for Lenient<'de> {
    type Error = Unread;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unread> {
        match self.0 {
            Value::Null => visitor.visit_unit(),
            Value::Bool(flag) => visitor.visit_bool(*flag),
            Value::Number(number) => match (as_integer(number), number.as_u64()) {
                (Some(number), _) => visitor.visit_i64(number),
                (None, Some(number)) => visitor.visit_u64(number),
                (None, None) => visitor.visit_f64(number.as_f64().unwrap_or(f64::MAX)),
            },
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Array(items) => visitor.visit_seq(Items { remaining: items.iter(), index: 0 }),
            Value::Object(fields) => {
                visitor.visit_map(Fields { remaining: fields.iter(), next: None, keeps_nulls: false })
            }
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unread> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Unread> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unread> {
        self.deserialize_text(visitor)
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unread> {
        self.deserialize_text(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Unread> {
        match self.0 {
            Value::Object(fields) => {
                visitor.visit_map(Fields { remaining: fields.iter(), next: None, keeps_nulls: true })
            }
            _ => self.deserialize_any(visitor),
        }
    }

    /// Deserializes an enum from a string. The API's enums only have unit variants.
    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Unread> {
        match self.0 {
            Value::String(variant) => {
                StrDeserializer::<Unread>::new(variant).deserialize_enum(name, variants, visitor)
            }
            other => Err(Unread::invalid_type(unexpected_type(other), &"a string")),
        }
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char bytes byte_buf unit unit_struct seq tuple
        tuple_struct struct identifier ignored_any
    }
}

fn unexpected_type(value: &Value) -> Unexpected<'_> {
    match value {
        Value::Null => Unexpected::Unit,
        Value::Bool(flag) => Unexpected::Bool(*flag),
        Value::Number(_) => Unexpected::Other("a number"),
        Value::String(text) => Unexpected::Str(text),
        Value::Array(_) => Unexpected::Seq,
        Value::Object(_) => Unexpected::Map,
    }
}

struct Items<'de> {
    remaining: std::slice::Iter<'de, Value>,
    index: usize,
}

impl<'de> SeqAccess<'de> for Items<'de> {
    type Error = Unread;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Unread> {
        let Some(item) = self.remaining.next() else { return Ok(None) };
        let index = self.index;
        self.index += 1;
        seed.deserialize(Lenient(item)).map(Some).map_err(|e| e.within(&format!("[{index}]")))
    }
}

/// Iterates over an object's fields. Nulls are kept if `keeps_nulls` is set (maps) and skipped
/// otherwise (structs).
struct Fields<'de> {
    keeps_nulls: bool,
    remaining: serde_json::map::Iter<'de>,
    /// The field whose key has been read but whose value has not.
    next: Option<(&'de str, &'de Value)>,
}

impl<'de> MapAccess<'de> for Fields<'de> {
    type Error = Unread;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Unread> {
        let keeps_nulls = self.keeps_nulls;
        let next = self.remaining.by_ref().find(|(_, value)| keeps_nulls || !value.is_null());
        self.next = next.map(|(k, v)| (k.as_str(), v));
        let Some((name, _)) = self.next else { return Ok(None) };
        seed.deserialize(BorrowedStrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Unread> {
        let Some((name, value)) = self.next.take() else {
            return Err(Unread::custom("a value without a name"));
        };
        seed.deserialize(Lenient(value)).map_err(|e| e.within(name))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use k8s_openapi::api::core::v1::{Affinity, Container, ResourceRequirements};
    use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
    use serde_json::json;

    use super::*;

    #[test]
    fn coerces_nulls_and_integers() {
        let peer: NetworkPolicyPeer =
            read(&json!({"podSelector": {"matchLabels": {"tier": 1, "empty": null}}, "ipBlock": null}))
                .unwrap();
        let labels = peer.pod_selector.unwrap().match_labels.unwrap();
        let expected = [("tier", "1"), ("empty", "")].map(|(k, v)| (k.to_owned(), v.to_owned()));
        assert_eq!(labels, BTreeMap::from(expected), "without its label the selector would match everything");
        let resources: ResourceRequirements =
            read(&json!({"limits": {"cpu": 2, "memory": "1Gi", "x": 1.5}})).unwrap();
        let limits = resources.limits.unwrap();
        assert_eq!([&limits["cpu"].0, &limits["memory"].0, &limits["x"].0], ["2", "1Gi", "1.5"]);
        assert_eq!(read::<i64>(&json!(3.0)), Ok(3));
        assert_eq!(read::<u64>(&json!(u64::MAX)), Ok(u64::MAX));
        assert_eq!(read::<String>(&json!(u64::MAX)), Ok(u64::MAX.to_string()));
    }

    #[test]
    fn errors_include_field_path() {
        let message = |value: Value| read::<Affinity>(&value).unwrap_err().within("affinity").to_string();
        let term = json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": "much"}]}});
        let path =
            "affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight: invalid type";
        assert!(message(term.clone()).starts_with(path), "{}", message(term));
        assert!(message(json!([])).starts_with("affinity: invalid type"), "{}", message(json!([])));
        let text = read::<Container>(&json!({"name": "a", "args": ["x", 1, true]})).unwrap_err().to_string();
        assert_eq!(text, "args[2]: invalid type: boolean `true`, expected a string");
        // YAML has already turned `version: 1.10` into 1.1.
        assert!(read::<String>(&json!(1.1)).is_err());
    }
}

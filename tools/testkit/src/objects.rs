//! Generates `ValkeyCluster` objects that the CRD schema accepts, including nulls, extreme numbers,
//! empty values, and arbitrary content where the schema allows unknown fields. A sequence of choices
//! determines each object, so a seed or a fuzzer can drive the generator.

use serde_json::{Map, Value, json};

/// A generated object.
#[derive(Debug)]
pub struct GeneratedObject {
    /// The `ValkeyCluster`.
    pub object: Value,
    /// Whether the object has arbitrary content where the schema preserves unknown fields. Such content
    /// may be invalid in a Pod.
    pub has_arbitrary_content: bool,
}

/// Sample values for unconstrained strings.
const SAMPLE_STRINGS: [&str; 12] =
    ["", "a", "0", "1", "-1", "25%", "1Gi", "yes", "null", "a.b/c", "a b\tc\nd", "\u{fffd}é\u{1f600}"];

/// Field names that occur in Pod and NetworkPolicy specs.
const FIELD_NAMES: [&str; 24] = [
    "podSelector",
    "namespaceSelector",
    "ipBlock",
    "matchLabels",
    "matchExpressions",
    "key",
    "operator",
    "values",
    "cidr",
    "except",
    "name",
    "value",
    "valueFrom",
    "secretKeyRef",
    "nodeAffinity",
    "podAntiAffinity",
    "requiredDuringSchedulingIgnoredDuringExecution",
    "nodeSelectorTerms",
    "maxSkew",
    "topologyKey",
    "labelSelector",
    "runAsUser",
    "capabilities",
    "a",
];

/// Generates an object from the schema. `choose(n)` returns a number below `n`; 0 always selects
/// the simplest option, such as omitting a field.
pub fn generate_object(schema: &Value, choose: &mut dyn FnMut(usize) -> usize) -> GeneratedObject {
    let mut generator = Generator { choose, has_arbitrary_content: false };
    let spec = schema.pointer("/properties/spec").map(|spec| generator.value(spec));
    let metadata = json!({"name": "made", "namespace": "ns", "uid": "u", "generation": 1});
    let object = json!({"apiVersion": "valkey.io/v1alpha1", "kind": "ValkeyCluster", "metadata": metadata, "spec": spec});
    GeneratedObject { object, has_arbitrary_content: generator.has_arbitrary_content }
}

struct Generator<'a> {
    choose: &'a mut dyn FnMut(usize) -> usize,
    has_arbitrary_content: bool,
}

impl Generator<'_> {
    fn pick<T: Clone + Default>(&mut self, options: &[T]) -> T {
        options.get((self.choose)(options.len())).cloned().unwrap_or_default()
    }

    fn value(&mut self, schema: &Value) -> Value {
        if schema["nullable"] == true && (self.choose)(8) == 1 {
            return Value::Null;
        }
        if let Some(variants) = schema["enum"].as_array() {
            return self.pick(variants);
        }
        if schema["x-kubernetes-int-or-string"] == true {
            // A Kubernetes `IntOrString` holds an `int32`, and validation rules limit the value.
            let number = json!({"format": "int32"});
            return if (self.choose)(2) == 0 { self.number(&number) } else { self.text() };
        }
        match schema["type"].as_str() {
            Some("boolean") => json!((self.choose)(2) == 1),
            Some("integer") => self.number(schema),
            Some("string") => self.text(),
            Some("array") => {
                let min = schema["minItems"].as_u64().and_then(|min| usize::try_from(min).ok()).unwrap_or(0);
                let extra_items = (self.choose)(3);
                (0..min + extra_items).map(|_| self.value(&schema["items"])).collect()
            }
            Some("object") if schema["additionalProperties"].is_object() => {
                let entries = (self.choose)(3);
                let entry = |generator: &mut Self| {
                    (
                        generator.pick(&SAMPLE_STRINGS).to_owned(),
                        generator.value(&schema["additionalProperties"]),
                    )
                };
                Value::Object((0..entries).map(|_| entry(self)).collect())
            }
            _ => self.fields(schema),
        }
    }

    /// Generates an object with its required fields and some of the optional ones. An optional
    /// field may be null, which the API server removes or keeps, depending on the schema.
    fn fields(&mut self, schema: &Value) -> Value {
        let mut fields = Map::new();
        let required =
            |name: &str| schema["required"].as_array().is_some_and(|all| all.iter().any(|r| r == name));
        for (name, property) in schema["properties"].as_object().into_iter().flatten() {
            // Choices 0 to 6 omit the field, 7 and 8 generate a value, and 9 sets it to null.
            let choice = if required(name) { 7 } else { (self.choose)(10) };
            match choice {
                0..7 => {}
                7 | 8 => drop(fields.insert(name.clone(), self.value(property))),
                _ => drop(fields.insert(name.clone(), Value::Null)),
            }
        }
        if schema["x-kubernetes-preserve-unknown-fields"] == true {
            for _ in 0..(self.choose)(3) {
                self.has_arbitrary_content = true;
                let name = self.pick(&FIELD_NAMES).to_owned();
                fields.insert(name, self.arbitrary_value(5));
            }
        }
        Value::Object(fields)
    }

    fn arbitrary_value(&mut self, depth: usize) -> Value {
        match (self.choose)(if depth == 0 { 5 } else { 8 }) {
            0 => Value::Null,
            1 => json!((self.choose)(2) == 1),
            2 => json!(self.pick(&[1.5, -0.0, 1e300])),
            3 => self.number(&Value::Null),
            4 => self.text(),
            5 => (0..(self.choose)(3)).map(|_| self.arbitrary_value(depth - 1)).collect(),
            _ => {
                let entry = |generator: &mut Self| {
                    (generator.pick(&FIELD_NAMES).to_owned(), generator.arbitrary_value(depth - 1))
                };
                Value::Object((0..(self.choose)(4)).map(|_| entry(self)).collect())
            }
        }
    }

    fn number(&mut self, schema: &Value) -> Value {
        let bound = |name: &str| schema[name].as_f64().and_then(|bound| format!("{bound:.0}").parse().ok());
        let is_int32 = schema["format"] == "int32";
        let type_range = if is_int32 { (i32::MIN.into(), i32::MAX.into()) } else { (i64::MIN, i64::MAX) };
        let (min, max) = (bound("minimum").unwrap_or(type_range.0), bound("maximum").unwrap_or(type_range.1));
        let number = self.pick(&[1, 0, 2, 3, -1, 10, 65_536, i64::MIN, i64::MAX]).clamp(min, max);
        // The API server accepts 3.0 as an integer.
        if number == 3 && (self.choose)(2) == 1 { json!(3.0) } else { json!(number) }
    }

    fn text(&mut self) -> Value {
        json!(self.pick(&SAMPLE_STRINGS))
    }
}

//! A deserializer that invents values, and records the structure of the types that ask for them.
//!
//! Each visit of an enum chooses its next variant. The second visit of a struct leaves its options and lists empty,
//! and all others fill them. serde-reflection works alike, but it cannot pass types that validate their values or
//! have aliases, and it confuses types of the same name.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};

use serde::de::value::StrDeserializer;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess, VariantAccess, Visitor,
};
use serde_json::{Error, Value};

use crate::schema::{TypeDefinition, TypeMember, ValueShape, short_name};

/// Types that have the encoding of their parameter.
const WRAPPERS: [&str; 2] = ["Box<", "Arc<"];

/// The index of a variant by the name of its enum.
type VariantRoute = BTreeMap<&'static str, usize>;

struct CaseCounter {
    visits: usize,
    cases: usize,
    /// The variants that have led to the first visit.
    route: VariantRoute,
}

/// The knowledge that the invention of values collects.
#[derive(Default)]
pub(crate) struct Exploration {
    /// Valid values by the short name of their type, or by `Type.field`.
    pub(crate) examples: BTreeMap<String, Vec<Value>>,
    pub(crate) types: BTreeMap<String, TypeDefinition>,
    /// The cases in the present value.
    pub(crate) chosen: BTreeSet<String>,
    /// Further names of fields, as `path::Type.name`.
    aliases: BTreeSet<String>,
    counters: BTreeMap<String, CaseCounter>,
    /// The structs and enums around the present place.
    enclosing: Vec<String>,
    /// The variants around the present place.
    route: VariantRoute,
    /// The variants that lead to a type with unvisited cases.
    forced: VariantRoute,
    /// The innermost place whose type has rejected its value.
    failed_at: Option<String>,
    last_number: u8,
}

/// The values of a type that together have all cases of all types within it.
pub(crate) struct Invention<T> {
    pub(crate) shape: ValueShape,
    /// Each value with its cases.
    pub(crate) values: Vec<(T, BTreeSet<String>)>,
}

impl Exploration {
    pub(crate) fn invent<T: serde::de::DeserializeOwned>(&mut self) -> Result<Invention<T>, String> {
        const MAX_VALUES: usize = 10_000;
        let mut invention = Invention { shape: ValueShape::Unit, values: Vec::new() };
        self.counters.clear();
        self.route.clear();
        self.forced.clear();
        while invention.values.len() < MAX_VALUES {
            let aliases = self.aliases.len();
            self.chosen.clear();
            self.enclosing.clear();
            self.failed_at = None;
            self.last_number = 0;
            let tracer = Tracer { state: self, shape: &mut invention.shape, place: "value", is_empty: false };
            match tracer.trace(std::marker::PhantomData::<T>) {
                Ok(value) => invention.values.push((value, std::mem::take(&mut self.chosen))),
                Err(_) if self.aliases.len() > aliases => return self.invent(),
                Err(error) => {
                    let place = self.failed_at.take().unwrap_or_default();
                    return Err(format!(
                        "add a valid value for {place} to integration/formats/examples.json ({error})"
                    ));
                }
            }
            let open = self.counters.values().filter(|counter| counter.visits < counter.cases);
            let Some(deepest) = open.max_by_key(|counter| counter.route.len()) else { return Ok(invention) };
            self.forced = deepest.route.clone();
        }
        Err(format!("{MAX_VALUES} values do not cover all variants"))
    }

    /// Returns the number of earlier visits of a type.
    fn visit(&mut self, name: &str, cases: usize) -> usize {
        let counter = self.counters.entry(name.to_owned()).or_insert_with(|| CaseCounter {
            visits: 0,
            cases,
            route: self.route.clone(),
        });
        if counter.visits < cases {
            self.chosen.insert(format!("{name} {}", counter.visits));
        }
        counter.visits += 1;
        counter.visits - 1
    }

    fn example(&mut self, key: &str) -> Option<Value> {
        let count = self.examples.get(key)?.len();
        let index = self.visit(key, count) % count;
        Some(self.examples[key][index].clone())
    }
}

/// Returns the name of the type that has the encoding of this one.
fn unwrapped(name: &str) -> &str {
    WRAPPERS.iter().find_map(|start| name.strip_prefix(start)?.strip_suffix('>')).map_or(name, unwrapped)
}

/// Invents one value.
struct Tracer<'a> {
    state: &'a mut Exploration,
    shape: &'a mut ValueShape,
    /// The field or variant that contains the value, as `Type.name`.
    place: &'a str,
    /// Whether the value should be absent, empty or zero.
    is_empty: bool,
}

impl Tracer<'_> {
    fn trace<'de, S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        let Self { state, shape, place, is_empty } = self;
        let name = short_name(type_name::<S::Value>());
        let result = if let Some(example) = state.example(place).or_else(|| state.example(unwrapped(&name))) {
            *shape = ValueShape::Example;
            seed.deserialize(example)
        } else {
            seed.deserialize(Tracer { state, shape, place, is_empty })
        };
        if result.is_err() {
            state.failed_at.get_or_insert(format!("'{place}' or its type '{name}'"));
        }
        result
    }

    fn plain(&mut self, name: &str) {
        *self.shape = ValueShape::Plain(name.to_owned());
    }

    /// Returns numbers that differ from their neighbors, so that the bytes show their order.
    fn number(&mut self, target: &str) -> u8 {
        self.state.last_number = self.state.last_number % 120 + 1;
        if self.is_empty && !target.contains("NonZero") { 0 } else { self.state.last_number }
    }

    fn items<T>(
        self,
        count: usize,
        shape: fn(Vec<ValueShape>) -> ValueShape,
        visit: impl FnOnce(&mut ItemAccess<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut access = ItemAccess { state: self.state, place: self.place, count, shapes: Vec::new() };
        let value = visit(&mut access)?;
        *self.shape = shape(access.shapes);
        Ok(value)
    }

    fn fields<'de, V: Visitor<'de>>(
        self,
        name: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let state = self.state;
        let is_empty = state.enclosing.iter().any(|outer| outer == name) || state.visit(name, 2) == 1;
        state.enclosing.push(name.to_owned());
        let mut access = FieldAccess {
            state,
            owner: name,
            names: names.iter(),
            is_empty,
            keys: BTreeSet::new(),
            members: Vec::new(),
        };
        let value = visitor.visit_map(&mut access)?;
        let members = access.members;
        state.enclosing.pop();
        if !is_empty {
            state.types.insert(name.to_owned(), TypeDefinition::Struct(members));
        }
        *self.shape = ValueShape::Named(name.to_owned());
        Ok(value)
    }
}

macro_rules! numbers {
    ($($method:ident $visit:ident $number:ty,)*) => {$(
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
            self.plain(stringify!($number));
            visitor.$visit(self.number(type_name::<V::Value>()) as $number)
        }
    )*};
}

impl<'de> Deserializer<'de> for Tracer<'_> {
    type Error = Error;

    numbers! {
        deserialize_u8 visit_u8 u8, deserialize_u16 visit_u16 u16, deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64, deserialize_u128 visit_u128 u128, deserialize_i8 visit_i8 i8,
        deserialize_i16 visit_i16 i16, deserialize_i32 visit_i32 i32, deserialize_i64 visit_i64 i64,
        deserialize_f32 visit_f32 f32, deserialize_f64 visit_f64 f64, deserialize_char visit_char char,
    }

    serde::forward_to_deserialize_any!(identifier ignored_any);

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("the type does not declare its structure"))
    }

    fn deserialize_bool<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.plain("bool");
        visitor.visit_bool(!self.is_empty)
    }

    fn deserialize_str<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.plain("text");
        visitor.visit_str(&self.place.rsplit('.').next().unwrap().to_lowercase())
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        self.plain("bytes");
        visitor.visit_bytes(if self.is_empty { b"" } else { b"bytes" })
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.is_empty {
            return visitor.visit_none();
        }
        let name = short_name(type_name::<V::Value>());
        let inner = name.strip_prefix("Option<").and_then(|rest| rest.strip_suffix('>')).unwrap_or_default();
        let mut shape = ValueShape::Example;
        let value = match self.state.example(unwrapped(inner)) {
            Some(example) => visitor.visit_some(example),
            None => visitor.visit_some(Tracer {
                state: self.state,
                shape: &mut shape,
                place: self.place,
                is_empty: false,
            }),
        };
        *self.shape = ValueShape::Optional(Box::new(shape));
        value
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        *self.shape = ValueShape::Unit;
        visitor.visit_unit()
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let count = usize::from(!self.is_empty);
        self.items(count, ValueShape::List, |access| visitor.visit_seq(access))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let count = 2 * usize::from(!self.is_empty);
        self.items(count, ValueShape::Map, |access| visitor.visit_map(access))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.items(length, ValueShape::Tuple, |access| visitor.visit_seq(access))
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        length: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.fields(type_name::<V::Value>(), names, visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let state = self.state;
        let owner = type_name::<V::Value>();
        let is_empty = state.enclosing.iter().any(|outer| outer == owner);
        let fixed = if is_empty { Some(0) } else { state.forced.get(owner).copied() };
        let index = fixed.unwrap_or_else(|| state.visit(owner, names.len()) % names.len());
        state.route.entry(owner).or_insert(index);
        let place = format!("{}.{}", short_name(owner), names[index]);
        let mut shape = ValueShape::Unit;
        state.enclosing.push(owner.to_owned());
        let tracer = Tracer { state, shape: &mut shape, place: &place, is_empty };
        let value = visitor.visit_enum(ChosenVariant { tracer, owner, name: names[index] })?;
        state.enclosing.pop();
        if !is_empty {
            state.route.remove(owner);
            define_variant(state, owner, names, TypeMember { name: names[index].to_owned(), shape });
        }
        *self.shape = ValueShape::Named(owner.to_owned());
        Ok(value)
    }
}

fn define_variant(state: &mut Exploration, owner: &str, names: &[&str], variant: TypeMember) {
    let definition = state.types.entry(owner.to_owned()).or_insert(TypeDefinition::Enum(Vec::new()));
    if let TypeDefinition::Enum(variants) = definition
        && variants.iter().all(|known| known.name != variant.name)
    {
        variants.push(variant);
        variants.sort_by_key(|variant| names.iter().position(|name| *name == variant.name));
    }
}

/// Invents the items of a list or a tuple, or the key and the value of a map.
struct ItemAccess<'a> {
    state: &'a mut Exploration,
    place: &'a str,
    count: usize,
    shapes: Vec<ValueShape>,
}

impl<'de> SeqAccess<'de> for ItemAccess<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        if self.shapes.len() == self.count { Ok(None) } else { self.next_value_seed(seed).map(Some) }
    }
}

impl<'de> MapAccess<'de> for ItemAccess<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.shapes.push(ValueShape::Unit);
        Tracer {
            state: self.state,
            shape: self.shapes.last_mut().unwrap(),
            place: self.place,
            is_empty: false,
        }
        .trace(seed)
    }
}

/// Invents the fields of a struct.
struct FieldAccess<'a> {
    state: &'a mut Exploration,
    owner: &'a str,
    /// The remaining names, among which serde also lists aliases.
    names: std::slice::Iter<'static, &'static str>,
    is_empty: bool,
    /// The identities of the fields so far.
    keys: BTreeSet<String>,
    members: Vec<TypeMember>,
}

impl FieldAccess<'_> {
    fn next_name(&mut self) -> Option<&'static str> {
        self.names.find(|name| !self.state.aliases.contains(&format!("{}.{name}", self.owner))).copied()
    }

    fn start_field(&mut self, name: &str, key: &dyn std::fmt::Debug) -> Result<(), Error> {
        if !self.keys.insert(format!("{key:?}")) {
            self.state.aliases.insert(format!("{}.{name}", self.owner));
            return Err(Error::custom("the name is an alias"));
        }
        self.members.push(TypeMember { name: name.to_owned(), shape: ValueShape::Unit });
        Ok(())
    }
}

impl<'de> MapAccess<'de> for FieldAccess<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let Some(name) = self.next_name() else { return Ok(None) };
        let key = seed.deserialize(StrDeserializer::<Error>::new(name))?;
        // serde converts names to an enum with one variant for each field.
        self.start_field(name, &std::mem::discriminant(&key))?;
        Ok(Some(key))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let field = self.members.last_mut().unwrap();
        let place = format!("{}.{}", short_name(self.owner), field.name);
        Tracer { state: self.state, shape: &mut field.shape, place: &place, is_empty: self.is_empty }
            .trace(seed)
    }
}

struct ChosenVariant<'a> {
    tracer: Tracer<'a>,
    owner: &'static str,
    name: &'static str,
}

impl<'de> EnumAccess<'de> for ChosenVariant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        Ok((seed.deserialize(StrDeserializer::<Error>::new(self.name))?, self))
    }
}

impl<'de> VariantAccess<'de> for ChosenVariant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.tracer.trace(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        self.tracer.deserialize_tuple(length, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.tracer.fields(&format!("{}::{}", self.owner, self.name), names, visitor)
    }
}

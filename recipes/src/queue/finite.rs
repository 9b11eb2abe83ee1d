//! A serde adapter that refuses NaN and the infinities, which `serde_json` would write as `null`.

use serde::ser::{self, Error as _, Serialize, Serializer};

/// Wraps a value. While that is serialized, it also wraps the serializer and each nested value.
pub(super) struct Finite<T>(pub(super) T);

impl<T: Serialize + ?Sized> Serialize for Finite<&T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(Finite(serializer))
    }
}

macro_rules! forward_floats {
    ($($method:ident($type:ty);)*) => {$(
        fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            match value.is_finite() {
                true => self.0.$method(value),
                false => Err(S::Error::custom(format_args!(
                    "{value} is not a JSON number: use an Option or a string"
                ))),
            }
        }
    )*};
}

macro_rules! forward_leaves {
    ($($method:ident($($argument:ident: $type:ty),*);)*) => {$(
        fn $method(self, $($argument: $type),*) -> Result<S::Ok, S::Error> {
            self.0.$method($($argument),*)
        }
    )*};
}

macro_rules! forward_wrappers {
    ($($method:ident($($argument:ident: $type:ty),*);)*) => {$(
        fn $method<T: Serialize + ?Sized>(
            self,
            $($argument: $type,)*
            value: &T,
        ) -> Result<S::Ok, S::Error> {
            self.0.$method($($argument,)* &Finite(value))
        }
    )*};
}

macro_rules! forward_compounds {
    ($($method:ident($($argument:ident: $type:ty),*) -> $compound:ident;)*) => {$(
        type $compound = Finite<S::$compound>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$compound, S::Error> {
            self.0.$method($($argument),*).map(Finite)
        }
    )*};
}

type Name = &'static str;

impl<S: Serializer> Serializer for Finite<S> {
    type Ok = S::Ok;
    type Error = S::Error;

    forward_floats! {
        serialize_f32(f32);
        serialize_f64(f64);
    }

    forward_leaves! {
        serialize_bool(value: bool);
        serialize_i8(value: i8);
        serialize_i16(value: i16);
        serialize_i32(value: i32);
        serialize_i64(value: i64);
        serialize_i128(value: i128);
        serialize_u8(value: u8);
        serialize_u16(value: u16);
        serialize_u32(value: u32);
        serialize_u64(value: u64);
        serialize_u128(value: u128);
        serialize_char(value: char);
        serialize_str(value: &str);
        serialize_bytes(value: &[u8]);
        serialize_none();
        serialize_unit();
        serialize_unit_struct(name: Name);
        serialize_unit_variant(name: Name, index: u32, variant: Name);
    }

    forward_wrappers! {
        serialize_some();
        serialize_newtype_struct(name: Name);
        serialize_newtype_variant(name: Name, index: u32, variant: Name);
    }

    forward_compounds! {
        serialize_seq(len: Option<usize>) -> SerializeSeq;
        serialize_tuple(len: usize) -> SerializeTuple;
        serialize_tuple_struct(name: Name, len: usize) -> SerializeTupleStruct;
        serialize_tuple_variant(name: Name, index: u32, variant: Name, len: usize)
            -> SerializeTupleVariant;
        serialize_map(len: Option<usize>) -> SerializeMap;
        serialize_struct(name: Name, len: usize) -> SerializeStruct;
        serialize_struct_variant(name: Name, index: u32, variant: Name, len: usize)
            -> SerializeStructVariant;
    }
}

macro_rules! impl_compounds {
    ($($compound:ident: $($method:ident($($key:ident)?)),+;)*) => {$(
        impl<C: ser::$compound> ser::$compound for Finite<C> {
            type Ok = C::Ok;
            type Error = C::Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($key: Name,)?
                value: &T,
            ) -> Result<(), C::Error> {
                self.0.$method($($key,)? &Finite(value))
            })+

            fn end(self) -> Result<C::Ok, C::Error> {
                self.0.end()
            }
        }
    )*};
}

impl_compounds! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(key);
    SerializeStructVariant: serialize_field(key);
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Serialize;
    use serde_json::value::RawValue;

    use crate::{Error, NewJob};

    #[derive(Serialize)]
    struct Newtype(f64);

    #[derive(Serialize)]
    struct Pair(u8, f64);

    #[derive(Serialize)]
    struct Fields {
        price: f64,
    }

    #[derive(Serialize)]
    enum Shape {
        Single(f32),
        Optional(Option<f64>),
        Newtype(Newtype),
        Sequence(Vec<f64>),
        Tuple((u8, f64)),
        TupleStruct(Pair),
        TupleVariant(u8, f64),
        Map(BTreeMap<u8, f64>),
        Struct(Fields),
        StructVariant { price: f64 },
    }

    fn in_every_shape(price: f64) -> [Shape; 10] {
        [
            Shape::Single(price as f32),
            Shape::Optional(Some(price)),
            Shape::Newtype(Newtype(price)),
            Shape::Sequence(vec![price]),
            Shape::Tuple((1, price)),
            Shape::TupleStruct(Pair(1, price)),
            Shape::TupleVariant(1, price),
            Shape::Map([(1, price)].into()),
            Shape::Struct(Fields { price }),
            Shape::StructVariant { price },
        ]
    }

    #[test]
    fn a_non_finite_number_is_refused_at_any_depth() {
        for price in [f64::NAN, f64::INFINITY, f64::NEG_INFINITY] {
            for shape in in_every_shape(price) {
                let job = NewJob::json(&shape);
                let named = format!("{price} is not a JSON number");
                assert!(
                    matches!(&job, Err(Error::Invalid(message)) if message.contains(&named)),
                    "{job:?}"
                );
            }
        }
    }

    #[test]
    fn other_values_are_encoded_as_by_serde_json() {
        let raw = RawValue::from_string("[1.10, null]".into()).expect("valid JSON");
        let value = (in_every_shape(1.5), raw, u128::MAX, None::<f64>, "é\n");
        let expected = serde_json::to_vec(&value).expect("JSON");
        assert_eq!(NewJob::json(&value).expect("a job"), NewJob::new(expected));
    }
}

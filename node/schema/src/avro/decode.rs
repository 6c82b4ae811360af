//! Converts a datum to JSON that encodes to the same datum.

use apache_avro::types::Value as Datum;
use serde_json::{Map, Number, Value};

use super::{
    encode::{takes, takes_as_logical, unwrapped},
    layout::check_record_depth,
    logical::Logical,
    text::non_finite_name,
    types::{Id, Kind, Types, charge},
};
use crate::{Error, limits::Budget};

pub(super) fn to_json(types: &Types, datum: Datum) -> Result<Value, Error> {
    Decoder {
        types,
        budget: Budget::default(),
    }
    .value(types.root, datum, 0)
}

struct Decoder<'a> {
    types: &'a Types,
    budget: Budget,
}

impl Decoder<'_> {
    fn value(&mut self, id: Id, datum: Datum, depth: usize) -> Result<Value, Error> {
        check_record_depth(depth)?;
        self.budget.step(depth)?;
        let node = &self.types[id];
        let invalid = || Error::new(format!("invalid value of {}", node.label()));
        Ok(match (&node.kind, datum) {
            (Kind::Union(branches), Datum::Union(index, datum)) => {
                let id = branches.get(index as usize).ok_or_else(invalid)?;
                let value = self.value(*id, *datum, depth)?;
                self.wrap_if_ambiguous(branches, *id, value)?
            }
            (Kind::Array(id), Datum::Array(items)) => items
                .into_iter()
                .map(|item| self.value(*id, item, depth + 1))
                .collect::<Result<_, _>>()?,
            (Kind::Record { fields, .. }, Datum::Record(data)) => {
                let mut members = Map::new();
                for (field, (_, datum)) in fields.iter().zip(data) {
                    charge(&mut self.budget, &field.name)?;
                    members.insert(field.name.clone(), self.value(field.id, datum, depth + 1)?);
                }
                members.into()
            }
            (Kind::Map(id), datum) => {
                let Some([Datum::Array(entries)]) = untuple(datum) else {
                    return Err(invalid());
                };
                let mut members = Map::new();
                for entry in entries {
                    let Some([Datum::String(key), datum]) = untuple(entry) else {
                        return Err(invalid());
                    };
                    members.insert(key, self.value(*id, datum, depth + 1)?);
                }
                members.into()
            }
            (Kind::Enum { symbols, .. }, datum) => {
                let Some([Datum::Long(index)]) = untuple(datum) else {
                    return Err(invalid());
                };
                let symbol = usize::try_from(index)
                    .ok()
                    .and_then(|index| symbols.get(index))
                    .ok_or_else(invalid)?;
                charge(&mut self.budget, symbol)?;
                symbol.as_str().into()
            }
            (_, datum) => match Logical::of(node) {
                Some(logical) => {
                    let value = logical.decode(&datum).ok_or_else(invalid)?;
                    // A large scale makes a long text of one byte.
                    charge(&mut self.budget, value.as_str().unwrap_or_default())?;
                    value
                }
                None => scalar(datum).ok_or_else(invalid)?,
            },
        })
    }

    fn wrap_if_ambiguous(
        &mut self,
        branches: &[Id],
        chosen: Id,
        value: Value,
    ) -> Result<Value, Error> {
        // The encoder tries the logical forms last.
        let is_logical = !takes(&self.types[chosen], &value);
        let mut is_ambiguous = false;
        for &id in branches {
            let branch = &self.types[id];
            charge(&mut self.budget, &branch.name)?;
            let competes = takes(branch, &value) || is_logical && takes_as_logical(branch, &value);
            is_ambiguous |= id != chosen && competes || unwrapped(branch, &value).is_some();
        }
        Ok(if is_ambiguous {
            Value::from_iter([(&self.types[chosen].name, value)])
        } else {
            value
        })
    }
}

fn untuple<const N: usize>(datum: Datum) -> Option<[Datum; N]> {
    let Datum::Record(fields) = datum else {
        return None;
    };
    Some(<[_; N]>::try_from(fields).ok()?.map(|field| field.1))
}

fn scalar(datum: Datum) -> Option<Value> {
    let double = |number| {
        Number::from_f64(number).map_or_else(|| non_finite_name(number).into(), Value::Number)
    };
    Some(match datum {
        Datum::Null => Value::Null,
        Datum::Boolean(flag) => flag.into(),
        Datum::Int(number) => number.into(),
        Datum::Long(number) => number.into(),
        Datum::Float(number) => {
            // Widening would print 0.1 as 0.10000000149011612.
            let short = number
                .to_string()
                .parse::<f64>()
                .ok()
                .filter(|&short| short as f32 == number);
            double(short.unwrap_or_else(|| number.into()))
        }
        Datum::Double(number) => double(number),
        Datum::String(text) => text.into(),
        Datum::Bytes(bytes) | Datum::Fixed(_, bytes) => {
            Value::String(bytes.into_iter().map(char::from).collect())
        }
        _ => return None,
    })
}

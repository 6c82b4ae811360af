//! Bounds on the time, memory and stack that a schema can take.

use crate::Error;

/// The size limit of a schema's text.
pub const SCHEMA_BYTES_MAX: usize = 1_000_000;

/// The nesting limit of brackets and braces in a schema's text.
pub(crate) const DEPTH_MAX: usize = 100;

/// The same limit for Avro, whose text takes four levels for each optional record.
const AVRO_DEPTH_MAX: usize = 4 * DEPTH_MAX;

/// A thread that calls this crate needs a stack of this size.
pub const STACK_BYTES: usize = 8 << 20;

/// Named types and references nest deeper than the text does.
const RECURSION_MAX: usize = 500;
const STEPS_MAX: usize = 2_000_000;

pub(crate) fn check_size(text: &str) -> Result<(), Error> {
    if text.len() > SCHEMA_BYTES_MAX {
        return Err(Error::new(format!(
            "the schema exceeds the limit of {SCHEMA_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

pub(crate) fn check_depth(depth: usize) -> Result<(), Error> {
    check_nesting(depth, DEPTH_MAX)
}

pub(crate) fn check_avro_depth(depth: usize) -> Result<(), Error> {
    check_nesting(depth, AVRO_DEPTH_MAX)
}

fn check_nesting(depth: usize, max: usize) -> Result<(), Error> {
    if depth > max {
        return Err(Error::new(format!(
            "the schema exceeds the limit of {max} nested levels"
        )));
    }
    Ok(())
}

/// Counts the work of one traversal, which shared and recursive types can make exponential.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    steps: usize,
}

impl Budget {
    /// Counts one step at a recursion depth.
    pub(crate) fn step(&mut self, depth: usize) -> Result<(), Error> {
        self.steps += 1;
        if depth > RECURSION_MAX {
            return Err(Error::new(format!(
                "types nest deeper than the limit of {RECURSION_MAX} levels"
            )));
        }
        if self.steps > STEPS_MAX {
            return Err(Error::new(format!(
                "the operation exceeds the limit of {STEPS_MAX} steps"
            )));
        }
        Ok(())
    }
}

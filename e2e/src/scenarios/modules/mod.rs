//! Modules: their keys survive every change, also the attempt to remove their module.
//!
//! The module is `note_module.c` of the testkit. It also stands in for the module `search`.

mod life;
pub(crate) mod module_keys;
pub(crate) mod module_matrix;
mod notes;
mod removal;
mod subject;

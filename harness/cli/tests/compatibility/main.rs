//! Holds this build against what each release offered and stored.
//!
//! The folder `released` contains the recorded data of release 0.2.0 (commit 3b0fb431), and each folder
//! `released-COMMIT` that of a later release. A later build may offer more, but not less. Never edit the data to make a
//! test pass. The script `record` of each folder shows how it was recorded.
#[path = "../common/mod.rs"]
mod common;

mod cases;
mod libraries;
mod offered;
mod old_seeds;
#[path = "released/public_items.rs"]
mod public_items;
#[path = "released-01f00819/public_items.rs"]
mod public_items_01f00819;
#[path = "released-110e19c7/public_items.rs"]
mod public_items_110e19c7;
mod release;
mod stored;
#[path = "../../../../environments/local/tests/common/user_namespaces.rs"]
mod user_namespaces;

// The test of the crate `ballot` uses the library of that crate by its name.
extern crate self as ballot;
#[path = "released-01f00819/ballot/src/lib.rs"]
#[allow(clippy::collapsible_match)] // the recorded source must not change
mod ballot_library;
#[path = "released-01f00819/ballot/tests/election.rs"]
mod ballot_test;
use ballot_library::{RisingTerms, definition};

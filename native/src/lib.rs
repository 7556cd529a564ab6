//! The hot paths of Quorate. Each of them does what a module of the Python package does, with the same results to the
//! byte. `quorate.native` decides whether they are used.

use pyo3::prelude::*;

mod call_log;
mod clocks;
mod codec;
mod execution;
mod failure;
mod framing;
mod headroom;
mod journal;
mod links;
mod mailbox;
mod multiples;
mod objects;
mod operations;
mod poller;
mod python;
mod reads;
mod redis;
mod replica;
mod resp;
mod signatures;
mod state;
mod traffic;
mod votes;
mod watchdog;
mod wire;

/// Changes whenever a function or a class of this module changes. `quorate.native.INTERFACE` has to be the same.
const INTERFACE: u32 = 80;

#[pymodule]
fn quorate_native(module: &Bound<'_, PyModule>) -> PyResult<()> {
    module.add("INTERFACE", INTERFACE)?;
    module.add_function(wrap_pyfunction!(failure::watch_for_failures, module)?)?;
    module.add_function(wrap_pyfunction!(failure::note_failure, module)?)?;
    module.add_function(wrap_pyfunction!(failure::raise_if_failed, module)?)?;
    module.add_class::<watchdog::Watchdog>()?;
    // Messages and their MACs.
    module.add_function(wrap_pyfunction!(codec::read_message, module)?)?;
    module.add_function(wrap_pyfunction!(codec::read_envelope, module)?)?;
    module.add_function(wrap_pyfunction!(codec::read_batch, module)?)?;
    module.add_function(wrap_pyfunction!(codec::seal, module)?)?;
    module.add_function(wrap_pyfunction!(codec::seal_for_one, module)?)?;
    module.add_function(wrap_pyfunction!(codec::is_authentic, module)?)?;
    module.add_function(wrap_pyfunction!(journal::crc32, module)?)?;
    module.add_class::<journal::VotesWriter>()?;
    module.add_class::<replica::NormalCase>()?;
    module.add_class::<replica::Turns>()?;
    // Clients, links and the gateway.
    module.add_class::<framing::FrameBuffer>()?;
    module.add_class::<links::Switchboard>()?;
    module.add_class::<mailbox::Mailbox>()?;
    module.add_class::<operations::OperationQueue>()?;
    module.add_class::<traffic::PlainTraffic>()?;
    // The state of services, how they are called, and the Redis commands that are used most.
    module.add_class::<state::table::Table>()?;
    module.add_class::<state::replay::Replay>()?;
    module.add_class::<call_log::CallLog>()?;
    module.add_class::<execution::OperationRunner>()?;
    module.add_class::<objects::DirectCalls>()?;
    module.add_function(wrap_pyfunction!(objects::have_types, module)?)?;
    module.add_class::<redis::Clock>()?;
    module.add_class::<redis::HotCommands>()?;
    Ok(())
}

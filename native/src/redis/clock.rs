//! `quorate.redis.engine.clock.Clock`.

use pyo3::prelude::*;

#[pyclass(get_all, set_all, module = "quorate_native")]
pub struct Clock {
    pub milliseconds: u64,
    pub offset: u64,
    pub version: u64,
    pub querying: bool,
    pub state_format: u64,
    pub is_watching: bool,
    pub watcher: Option<Py<PyAny>>,
}

#[pymethods]
impl Clock {
    #[new]
    fn new() -> Self {
        Clock {
            milliseconds: 0,
            offset: 0,
            version: 0,
            querying: false,
            state_format: 1,
            is_watching: false,
            watcher: None,
        }
    }
}

//! What a printer has written, for tests to read.

use std::cell::RefCell;
use std::io::{self, Write};
use std::rc::Rc;

use super::print::{Output, Printer};

#[derive(Clone, Default)]
pub struct Written(Rc<RefCell<Vec<u8>>>);

impl Written {
    /// Returns a printer, and a handle to the buffer that it writes to.
    pub fn by_printer(output: Output) -> (Printer, Written) {
        let written = Written::default();
        (Printer::to(output, Box::new(written.clone())), written)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.borrow()).into_owned()
    }
}

impl Write for Written {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

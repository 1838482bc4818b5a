//! Labs that a benchmark has finished with. They are removed after its rows are printed, so that a failed removal loses
//! no result.

use std::cell::RefCell;

use anyhow::{Result, bail};
use integration::lab::Lab;

thread_local! {
    static RETIRED: RefCell<Vec<Lab>> = const { RefCell::new(Vec::new()) };
    static ERRORS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
}

/// Keeps a lab until [`remove_retired`] or [`finish`].
pub(crate) fn retire(lab: Lab) {
    RETIRED.with_borrow_mut(|labs| labs.push(lab));
}

/// Removes the retired labs, whose daemons would disturb the next part of a benchmark. [`finish`] reports the errors.
pub(crate) fn remove_retired() {
    let errors = RETIRED.take().into_iter().filter_map(|it| it.down().err());
    ERRORS.with_borrow_mut(|all| all.extend(errors.map(|it| format!("{it:#}"))));
}

/// Removes the retired labs.
///
/// # Errors
/// When a removal has failed since the last call.
pub(crate) fn finish() -> Result<()> {
    remove_retired();
    let errors = ERRORS.take();
    if !errors.is_empty() {
        bail!("remove a lab: {}", errors.join("; "));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use integration::lab::{self, Spec};

    use super::*;

    #[test]
    fn a_failed_removal_is_reported_at_the_end_and_stops_no_other() -> Result<()> {
        if !integration::can_make_labs() {
            return Ok(());
        }
        let names = ["gone", "kept"].map(Spec::unique_name);
        for name in &names {
            retire(Lab::up(Spec::new(name, 1))?);
        }
        lab::down(&names[0])?;
        assert!(lab::directory(&names[1]).exists());
        remove_retired();
        assert!(!lab::directory(&names[1]).exists());
        let error = finish().unwrap_err().to_string();
        assert!(error.contains(&names[0]), "{error}");
        finish()
    }
}

//! The node's sysctls: changed for netd, and restored later. Values that the administrator writes
//! while netd runs are preserved as well.

use crate::change_error::ChangeError;
use crate::kernel::sysctl::{self, SysctlError};
use crate::lower::settings::{self, FORWARDING_V4, FORWARDING_V6};
use crate::record::{Record, Settings, Value};

/// Sets a sysctl after recording its value. Skips those that this kernel does not have.
pub(crate) fn set(record: &mut Record, key: &str, value: &str) -> Result<(), ChangeError> {
    let Some(before) = sysctl::read(key)? else {
        return Ok(());
    };
    let dependent = dependent_settings(record, key)?;
    record.save_original(key, &before)?;
    let written = Value {
        value: value.to_owned(),
        dependent,
    };
    record.save_written(key, written)?;
    match sysctl::write(key, value) {
        // Its interface has gone meanwhile.
        Err(_) if sysctl::read(key)?.is_none() => Ok(()),
        written => Ok(written?),
    }
}

/// Restores a recorded sysctl and deletes its record.
pub(crate) fn restore(record: &mut Record, key: &str) -> Result<(), ChangeError> {
    // The setting disappeared together with its interface.
    if let Some(value) = original(record, key)? {
        let dependent = dependent_settings(record, key)?;
        sysctl::write(key, &value)?;
        for (key, value) in dependent {
            if sysctl::read(&key)?.is_some() {
                sysctl::write(&key, &value)?;
            }
        }
    }
    Ok(record.remove_setting(key)?)
}

/// The value to restore; `None` if this kernel no longer has the setting.
pub(crate) fn original(record: &Record, key: &str) -> Result<Option<String>, SysctlError> {
    let (Some(before), Some(present)) = (record.node().get(key), sysctl::read(key)?) else {
        return Ok(None);
    };
    Ok(Some(match record.written(key) {
        Some(written) if written.value != present => {
            settings::restored_value(key, before, &written.value, &present)
        }
        // Older versions did not record the values that they wrote.
        Some(_) | None => before.clone(),
    }))
}

/// Records values that other programs have written to recorded sysctls since.
pub(crate) fn adopt_changes(record: &mut Record) -> Result<(), ChangeError> {
    for key in record.node().keys().cloned().collect::<Vec<_>>() {
        // The setting disappeared together with its interface.
        let Some(value) = sysctl::read(&key)? else {
            record.remove_setting(&key)?;
            continue;
        };
        if record.written(&key).is_some_and(|it| it.value == value) {
            continue;
        }
        if let Some(original) = original(record, &key)? {
            record.replace_original(&key, &original)?;
        }
        let dependent = dependent_settings(record, &key)?;
        record.save_written(&key, Value { value, dependent })?;
    }
    Ok(())
}

/// Sysctls that the kernel changes along with this one, with their values before netd. Writing the
/// setting for all interfaces overwrites that of each (`inet_forward_change` in net/ipv4/devinet.c,
/// `addrconf_forward_change` in net/ipv6/addrconf.c).
pub(crate) fn dependent_settings(record: &Record, key: &str) -> Result<Settings, SysctlError> {
    let (family, mut others) = match key {
        FORWARDING_V4 => (
            "ipv4",
            vec![("net/ipv4/conf/all/accept_redirects".to_owned(), "1")],
        ),
        FORWARDING_V6 => ("ipv6", Vec::new()),
        _ => return Ok(Settings::new()),
    };
    if sysctl::read(key)?.is_none_or(|value| value != "0") {
        let written = record.written(key);
        return Ok(written.map_or_else(Settings::new, |it| it.dependent.clone()));
    }
    let interfaces = sysctl::interfaces(family).into_iter();
    let names = interfaces.chain(["default".to_owned()]);
    others.extend(names.map(|name| (format!("net/{family}/conf/{name}/forwarding"), "0")));
    let mut different = Settings::new();
    // Those that netd has set have their own records.
    others.retain(|(key, _)| !record.node().contains_key(key));
    for (key, usual) in others {
        let value = sysctl::read(&key)?.filter(|value| value != usual);
        different.extend(value.map(|value| (key, value)));
    }
    Ok(different)
}

#[cfg(test)]
mod tests;

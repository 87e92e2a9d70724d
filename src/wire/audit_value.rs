//! How the audit log shows the fields of a request.

use crate::proto::v1;
use crate::proto::v1::cause_fault_request::Fault;

/// A field of a request that the audit log has.
pub trait AuditValue {
    /// The value on one line. Texts are quoted as they are: the log escapes the whole line.
    fn audit_text(&self) -> String;
}

macro_rules! as_displayed {
    ($($type:ty),*) => {$(
        impl AuditValue for $type {
            fn audit_text(&self) -> String {
                self.to_string()
            }
        }
    )*};
}

as_displayed!(bool, u32, u64);

impl AuditValue for &str {
    fn audit_text(&self) -> String {
        format!("'{self}'")
    }
}

impl AuditValue for String {
    fn audit_text(&self) -> String {
        self.as_str().audit_text()
    }
}

impl<T: AuditValue> AuditValue for Option<T> {
    fn audit_text(&self) -> String {
        self.as_ref().map_or("none".into(), T::audit_text)
    }
}

impl AuditValue for v1::IndexFields {
    fn audit_text(&self) -> String {
        let fields: Vec<_> = self.fields.iter().map(String::audit_text).collect();
        format!("(fields [{}])", fields.join(", "))
    }
}

impl AuditValue for v1::Expiry {
    fn audit_text(&self) -> String {
        format!("(field '{}', age_millis {})", self.field, self.age_millis.audit_text())
    }
}

impl AuditValue for v1::Rule {
    fn audit_text(&self) -> String {
        format!("(name '{}', filter '{}', ready {})", self.name, self.filter, self.ready)
    }
}

impl AuditValue for Fault {
    fn audit_text(&self) -> String {
        match self {
            Fault::Kill(node) => format!("kill '{node}'"),
            Fault::Restart(node) => format!("restart '{node}'"),
            Fault::Isolate(node) => format!("isolate '{node}'"),
            Fault::Heal(_) => "heal".into(),
        }
    }
}

//! Nodes expand variables, host names and mounts as Go templates. Braces that are meant for the application stay text.

const FIELDS: [&str; 9] = [
    ".Service.ID",
    ".Service.Name",
    ".Service.Labels",
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
];

/// Escapes each `{{` that does not begin an action with one of Swarm's fields. A text in which such an action opens a block or
/// sets a variable is a template as a whole.
pub(super) fn escape(text: &str) -> String {
    let (mut escaped, mut rest) = (String::new(), text);
    while let Some(start) = rest.find("{{") {
        escaped.push_str(&rest[..start]);
        let after = &rest[start + 2..];
        if after.starts_with('{') {
            escaped.push_str(r#"{{"{"}}"#);
            rest = &rest[start + 1..];
            continue;
        }
        let segment = after.split("{{").next().unwrap_or_default();
        match segment
            .split_once("}}")
            .filter(|(action, _)| has_field(action))
        {
            Some((action, _)) if has_scope(action) => return text.to_owned(),
            Some(_) => escaped.push_str("{{"),
            None => escaped.push_str(r#"{{"{{"}}"#),
        }
        rest = after;
    }
    escaped + rest
}

fn has_field(action: &str) -> bool {
    let mut words = action.split(|it: char| !it.is_alphanumeric() && !"._".contains(it));
    words.any(|word| {
        let mut rests = FIELDS.iter().filter_map(|it| word.strip_prefix(it));
        rests.any(|it| it.is_empty() || it.starts_with('.'))
    })
}

fn has_scope(action: &str) -> bool {
    let first = action.trim_start_matches('-').split_whitespace().next();
    matches!(first, Some("if" | "range" | "with")) || action.contains(":=")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_actions_with_swarms_fields_stay_templates() {
        for kept in [
            "a}}{",
            "db-{{.Task.Slot}}",
            r#"{{ index .Service.Labels "a" }}"#,
            r#"{{if eq .Task.Slot "1"}}a{{else}}b{{end}}"#,
        ] {
            assert_eq!(escape(kept), kept);
        }
        for (text, escaped) in [
            ("{{", r#"{{"{{"}}"#),
            ("{{ .Values.Task.ID }}", r#"{{"{{"}} .Values.Task.ID }}"#),
            ("{{.Name}}{{.Task.ID}}", r#"{{"{{"}}.Name}}{{.Task.ID}}"#),
            ("{{{.Task.ID}}}", r#"{{"{"}}{{.Task.ID}}}"#),
        ] {
            assert_eq!(escape(text), escaped);
        }
    }
}

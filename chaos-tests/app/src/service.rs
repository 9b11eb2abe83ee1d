//! The value of `--service`.

pub const REPLICAS_MAX: u8 = 32;

#[derive(Clone, Debug)]
pub struct Service {
    pub name: String,
    pub replicas: Option<u8>,
    pub script: String,
}

pub fn parse(text: &str) -> Result<Service, String> {
    let parts = text
        .split_once('=')
        .filter(|(_, script)| !script.trim().is_empty());
    let (head, script) =
        parts.ok_or("expected a name and a command, such as 'worker:2=python worker.py'")?;
    let (name, count) = head
        .split_once(':')
        .map_or((head, None), |(name, count)| (name, Some(count)));
    if name.is_empty()
        || !name
            .chars()
            .all(|it| it.is_alphanumeric() || "-_".contains(it))
    {
        return Err(format!(
            "name {name:?} must consist of letters, digits, \"-\" and \"_\""
        ));
    }
    let parse = |count: &str| {
        let valid = count
            .parse()
            .ok()
            .filter(|it| (1..=REPLICAS_MAX).contains(it));
        valid.ok_or(format!(
            "replica count {count:?} must be from 1 to {REPLICAS_MAX}"
        ))
    };
    Ok(Service {
        name: name.to_owned(),
        replicas: count.map(parse).transpose()?,
        script: script.to_owned(),
    })
}

//! What `--at` takes: addresses, and URLs as redis-cli reads them. Must never show a password.

use config::Address;
use percent_encoding::percent_decode_str;
use store::scope::DATABASES;

const FORM: &str = "redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]";

/// Where a cluster is, and what URLs say beyond that.
#[derive(Default)]
pub struct ClusterAddress {
    /// Each as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// The user to log in as.
    pub user: Option<Vec<u8>>,
    /// That user's password.
    pub password: Option<Vec<u8>>,
    /// The database at the end of a URL.
    pub database: Option<u8>,
    /// Whether a URL begins with `rediss://`.
    pub needs_tls: bool,
}

impl ClusterAddress {
    /// Parses a list of addresses and URLs, with this port for a host alone. The error says what
    /// was expected.
    pub fn read(text: &str, port: u16) -> Result<ClusterAddress, String> {
        let mut place = ClusterAddress::default();
        let mut addresses = Vec::new();
        // People do not encode the commas and blanks of a password.
        let login = if text.matches("://").count() == 1 { text.rfind('@') } else { None };
        let mut rest = text.trim();
        while !rest.is_empty() {
            let is_url = rest.split([',', ';']).next().is_some_and(|first| first.contains("://"));
            let from = login.and(rest.rfind('@')).filter(|_| is_url).unwrap_or(0);
            let ends = |c: char| c == ',' || c == ';' || c.is_whitespace();
            let (part, after) =
                rest.split_at(rest[from..].find(ends).map_or(rest.len(), |at| from + at));
            addresses.push(place.note(part)?);
            rest = after.trim_start_matches(ends);
        }
        let addresses = Address::list_at(&addresses.join(","), port).map_err(|wrong| match text
            .contains('@')
        {
            true => format!("expected HOST:PORT or {FORM}"),
            false => wrong.to_string(),
        })?;
        place.addresses = addresses.iter().map(Address::to_string).collect();
        Ok(place)
    }

    /// Notes what a URL says, and returns its address. Anything else is returned as it is.
    fn note(&mut self, part: &str) -> Result<String, String> {
        let Some((scheme, rest)) = part.split_once("://") else { return Ok(part.to_owned()) };
        match &*scheme.to_ascii_lowercase() {
            "redis" => {}
            "rediss" => self.needs_tls = true,
            _ => return Ok(part.to_owned()),
        }
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let decoded = |text: &str| (!text.is_empty()).then(|| percent_decode_str(text).collect());
        agree(&mut self.user, decoded(user))?;
        agree(&mut self.password, decoded(password))?;
        let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
        let database = Some(path).filter(|path| !path.is_empty()).map(database).transpose();
        agree(&mut self.database, database.map_err(|why| format!("{why} at the end of {FORM}"))?)?;
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !address.ends_with(']') => (host, port.to_owned()),
            _ => (address, Address::REDIS_PORT.to_string()),
        };
        Ok(format!("{}:{port}", if host.is_empty() { "127.0.0.1" } else { host }))
    }
}

/// Parses the number of a database. The error says what was expected.
pub fn database(text: &str) -> Result<u8, String> {
    let number = text.trim().parse().ok().filter(|number| *number < DATABASES);
    number.ok_or_else(|| format!("expected a database from 0 to {}", DATABASES - 1))
}

fn agree<T: PartialEq>(known: &mut Option<T>, stated: Option<T>) -> Result<(), String> {
    match (&*known, stated) {
        (Some(known), Some(stated)) if *known != stated => {
            return Err("expected the same user, password and database in all URLs".to_owned());
        }
        (None, stated) => *known = stated,
        _ => {}
    }
    Ok(())
}

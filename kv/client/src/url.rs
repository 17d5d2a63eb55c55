//! Parses the value of `--at`: addresses, and URLs as redis-cli reads them. Must never show a
//! password.

use config::Address;
use percent_encoding::percent_decode_str;
use store::scope::DATABASES;

const URL_FORMAT: &str = "redis://[[USER]:PASSWORD@]HOST[:PORT][/DATABASE]";

/// The addresses of a cluster, and the connection options that its URLs specify.
#[derive(Default)]
pub struct ClusterAddress {
    /// The addresses, each as `HOST:PORT`.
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
    /// Parses a list of addresses and URLs. `port` is the default for an address without one. The
    /// error says what was expected.
    pub fn read(text: &str, port: u16) -> Result<ClusterAddress, String> {
        let mut parsed = ClusterAddress::default();
        let mut addresses = Vec::new();
        // People do not percent-encode the commas and spaces in a password, so a single URL is not
        // split before its last `@`.
        let login = if text.matches("://").count() == 1 { text.rfind('@') } else { None };
        let mut rest = text.trim();
        while !rest.is_empty() {
            let is_url = rest.split([',', ';']).next().is_some_and(|first| first.contains("://"));
            let from = login.and(rest.rfind('@')).filter(|_| is_url).unwrap_or(0);
            let ends = |c: char| c == ',' || c == ';' || c.is_whitespace();
            let (part, after) =
                rest.split_at(rest[from..].find(ends).map_or(rest.len(), |at| from + at));
            addresses.push(parsed.apply_url(part)?);
            rest = after.trim_start_matches(ends);
        }
        let addresses = Address::list_at(&addresses.join(","), port).map_err(|wrong| match text
            .contains('@')
        {
            true => format!("expected HOST:PORT or {URL_FORMAT}"),
            false => wrong.to_string(),
        })?;
        parsed.addresses = addresses.iter().map(Address::to_string).collect();
        Ok(parsed)
    }

    /// Records the options of a URL, and returns its address. Anything other than a URL is returned
    /// unchanged.
    fn apply_url(&mut self, part: &str) -> Result<String, String> {
        let Some((scheme, rest)) = part.split_once("://") else { return Ok(part.to_owned()) };
        match &*scheme.to_ascii_lowercase() {
            "redis" => {}
            "rediss" => self.needs_tls = true,
            _ => return Ok(part.to_owned()),
        }
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = login.split_once(':').unwrap_or(("", login));
        let decoded = |text: &str| (!text.is_empty()).then(|| percent_decode_str(text).collect());
        merge_option(&mut self.user, decoded(user))?;
        merge_option(&mut self.password, decoded(password))?;
        let (address, path) = rest.split_once('/').unwrap_or((rest, ""));
        let database = Some(path).filter(|path| !path.is_empty()).map(database).transpose();
        merge_option(
            &mut self.database,
            database.map_err(|why| format!("{why} at the end of {URL_FORMAT}"))?,
        )?;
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

fn merge_option<T: PartialEq>(known: &mut Option<T>, stated: Option<T>) -> Result<(), String> {
    match (&*known, stated) {
        (Some(known), Some(stated)) if *known != stated => {
            return Err("expected the same user, password and database in all URLs".to_owned());
        }
        (None, stated) => *known = stated,
        _ => {}
    }
    Ok(())
}

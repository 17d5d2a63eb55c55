//! The page as one file of HTML, which loads nothing else. So a copy of it plays a recording.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, json};

macro_rules! modules {
    ($($name:literal)*) => { [$(($name, include_str!(concat!("../assets/", $name, ".js")))),*] };
}

const MODULES: &[(&str, &str)] = &modules!(
    "clients" "demo" "dom" "elections" "findings" "gaps" "health" "limits" "links" "logs" "main" "moments"
    "nodes" "outages" "player" "record" "rules" "stages" "tour" "tours" "units" "work"
);

/// An import map gives each module its name, and has its text as a `data:` URL.
pub fn document() -> String {
    let imports = MODULES.iter().map(|(name, text)| {
        let named = format!("{text}//# sourceURL={name}.js");
        let text = utf8_percent_encode(&named, NON_ALPHANUMERIC);
        ((*name).to_owned(), json!(format!("data:text/javascript;charset=utf-8,{text}")))
    });
    include_str!("../assets/page.html")
        .replace("/* page.css */", include_str!("../assets/page.css"))
        .replace("{ \"imports\": {} }", &json!({ "imports": Map::from_iter(imports) }).to_string())
}

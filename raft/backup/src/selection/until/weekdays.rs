//! The days of the week. `date` prints their abbreviations in the user's language.

use jiff::civil::Weekday;

/// From Monday on: the English name, and the abbreviations of other common languages.
const NAMES: [(&str, &str); 7] = [
    ("monday", "mo ma lu lun seg mån man mán pon po h pzt sen dl пн δευ 月 一 월 t2"),
    ("tuesday", "di ti tis tir ter ma wto wt út ut uto k sal sel dt þri вт τρι 火 二 화 t3"),
    (
        "wednesday",
        "mi mer mié mie wo ons on qua ke śro śr st sre sri sze çrş rab dc mið ср τετ 水 三 수 t4",
    ),
    (
        "thursday",
        "do jeu jue gio qui to tor jo joi czw čt št čet cs prş kam dj fim чт πεμ 木 四 목 t5",
    ),
    ("friday", "fr ven vie vi vr fre sex pe pią pt pá pi pet p cum jum dv fös пт παρ 金 五 금 t6"),
    (
        "saturday",
        "sa sam sáb sab sb sâm za lör lør lø la sob so sub szo cts ds lau сб σαβ 土 六 토 t7",
    ),
    ("sunday", "so dim dom du dum zo sön søn sø su nie ne ned v paz min dg вс нд κυρ 日 일 cn"),
];

/// Returns the days that an English word in lower case stands for: one or none.
pub fn in_english(word: &str) -> Vec<Weekday> {
    days_where(|(name, _)| word.len() >= 3 && name.starts_with(word))
}

/// Returns the days that an abbreviation stands for in any of the other languages.
pub fn in_other_languages(word: &str) -> Vec<Weekday> {
    days_where(|(_, others)| others.split(' ').any(|other| other == word))
}

fn days_where(matches: impl Fn((&str, &str)) -> bool) -> Vec<Weekday> {
    let days = NAMES.into_iter().zip(Weekday::Monday.cycle_forward());
    days.filter(|(names, _)| matches(*names)).map(|(_, day)| day).collect()
}

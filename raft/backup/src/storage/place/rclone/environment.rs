//! Filters rclone's environment. rclone reads each of its options from a variable such as
//! `RCLONE_PROGRESS`. Settings for remotes and the network must reach it, but not those that were
//! meant for the user's own commands.

use std::ffi::OsStr;

/// The options that change what rclone prints, which files it sees, or what it does with them. Each
/// name also matches the longer names that continue it after an underscore.
const WITHHELD_OPTIONS: [&str; 5] = [
    // Output and prompts.
    "PROGRESS STATS VERBOSE QUIET LOG SYSLOG USE_JSON_LOG COLOR DUMP HUMAN_READABLE INTERACTIVE HELP VERSION",
    // Selection.
    "INCLUDE EXCLUDE FILTER FILES_FROM HASH_FILTER IGNORE_CASE MIN_AGE MAX_AGE MIN_SIZE MAX_SIZE \
     MAX_DEPTH METADATA_INCLUDE METADATA_EXCLUDE METADATA_FILTER DELETE_EXCLUDED",
    // Skipped, limited or redirected changes.
    "DRY_RUN IGNORE_EXISTING IMMUTABLE UPDATE SIZE_ONLY CHECKSUM COMPARE_DEST COPY_DEST BACKUP_DIR SUFFIX \
     NAME_TRANSFORM MAX_DELETE MAX_TRANSFER MAX_DURATION ERROR_ON_NO_TRANSFER NO_CHECK_DEST",
    // Servers, whose ports concurrent commands would compete for.
    "RC METRICS",
    // Options specific to `lsf`, `cat`, `rcat`, `delete` and `moveto`.
    "ABSOLUTE CSV DIR_SLASH DIRS_ONLY FILES_ONLY FORMAT HASH RECURSIVE SEPARATOR COUNT DISCARD HEAD \
     OFFSET TAIL SIZE RMDIRS COMBINED DEST_AFTER DIFFER ERROR MATCH MISSING_ON",
];

pub fn is_withheld(variable: &OsStr) -> bool {
    let Some(option) = variable.to_str().and_then(|name| name.strip_prefix("RCLONE_")) else {
        return false;
    };
    let mut rests = WITHHELD_OPTIONS
        .iter()
        .flat_map(|it| it.split(' '))
        .filter_map(|it| option.strip_prefix(it));
    rests.any(|rest| rest.is_empty() || rest.starts_with('_'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_settings_of_remotes_and_the_network_are_passed_on() {
        let is_withheld = |option: &str| is_withheld(format!("RCLONE_{option}").as_ref());
        for option in ["PROGRESS", "LOG_FILE", "EXCLUDE_FROM", "MAX_AGE", "HEAD", "DRY_RUN", "RC"] {
            assert!(is_withheld(option), "{option}");
        }
        for option in ["CONFIG", "CONFIG_LOG_TYPE", "BWLIMIT", "HEADER", "HASHER_REMOTE", "S3_ACL"]
        {
            assert!(!is_withheld(option), "{option}");
        }
    }
}

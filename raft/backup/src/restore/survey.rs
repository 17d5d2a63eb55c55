//! Finds the archives and scheduled backups in a place, and decides which history is meant. Must
//! never choose among clusters or histories by guessing: the newer one may be an empty cluster that
//! was started by mistake.

use std::path::Path;

use console::exit::{self, Failure};
use messages::ClusterId;
use states::WallTime;

use super::archive_reader::Archive;
use super::contents::Contents;
use super::data_directory::is_data_directory;
use crate::formats::catalog::{History, Piece};
use crate::formats::head::Head;
use crate::formats::pieces::data_error;
use crate::full::scheduled::ScheduledBackup;
use crate::selection::until::time;
use crate::storage::place::{Listing, Place};

/// The files of one history of a cluster. Scheduled backups count as part of its latest history.
#[derive(Clone)]
pub(super) struct HistoryFiles {
    /// `None` for an archive whose directory was renamed, and which has only its head left.
    pub cluster: Option<ClusterId>,
    /// The directory of the archive.
    pub archive: Option<Place>,
    /// The archive's listing, if it has already been fetched.
    pub listing: Option<Listing>,
    /// The directory of the scheduled backups.
    pub place: Place,
    /// The scheduled backups with their sizes, the newest name first.
    pub backups: Vec<(ScheduledBackup, u64)>,
}

impl HistoryFiles {
    /// Groups the entries of a place. The histories of a cluster are in ascending order.
    fn all_in(place: &Place, listing: &Listing) -> Vec<HistoryFiles> {
        let files = |cluster, archive| HistoryFiles {
            cluster: Some(cluster),
            archive,
            listing: None,
            place: place.clone(),
            backups: Vec::new(),
        };
        let mut histories = Vec::from_iter(listing.iter().filter_map(|it| History::parse(&it.0)));
        histories.sort_by_key(|history| (history.cluster, history.number));
        let of_history = |it: &History| files(it.cluster, Some(place.join(&it.name())));
        let mut all = Vec::from_iter(histories.iter().map(of_history));
        for listed @ (backup, _) in ScheduledBackup::newest_first(listing) {
            match all.iter_mut().rfind(|it| it.cluster == Some(backup.cluster)) {
                Some(latest) => latest.backups.push(listed),
                None => {
                    all.push(HistoryFiles { backups: vec![listed], ..files(backup.cluster, None) })
                }
            }
        }
        all
    }

    pub(super) fn open_archive(&self) -> Option<Result<Archive, Failure>> {
        let directory = self.archive.clone()?;
        Some(match &self.listing {
            Some(listing) => Archive::from_listing(directory, listing),
            None => Archive::open(directory),
        })
    }

    /// Returns the time of the last write to the place. Only clocks can compare different histories.
    fn last_stored(&self) -> Option<WallTime> {
        let head = self.archive.as_ref().and_then(|it| Head::peek(it).ok().flatten());
        head.map(|head| head.restorable_until()).max(self.backups.first().map(|(it, _)| it.wall()))
    }

    /// Returns the path that selects these files, with their time.
    fn describe(&self) -> String {
        let newest = self.backups.first().map(|(backup, _)| self.place.join(&backup.name()));
        let path = self.archive.clone().or(newest).expect("there is an archive or a backup");
        match self.last_stored() {
            Some(stored) => format!("{path} (up to {})", time(stored)),
            None => path.to_string(),
        }
    }
}

/// The histories that were found in a place.
pub struct Survey {
    place: Place,
    /// The history whose archive the path names.
    named: Option<HistoryFiles>,
    /// All other histories.
    others: Vec<HistoryFiles>,
    /// The error if the parent directory of a named archive could not be listed.
    unlisted: Option<Failure>,
}

impl Survey {
    /// Surveys a place, or the archive that `path` names together with its parent directory.
    /// Returns `None` if the path is something else, such as a file or a data directory.
    pub fn find(path: &Path) -> Result<Option<Survey>, Failure> {
        let survey = match Place::new(path) {
            _ if Place::from_remote_backup_path(path).is_some() => return Ok(None),
            Err(advice) if path.starts_with("s3:") => return Err(advice),
            Ok(place) if place.is_remote => return Survey::of(place).map(Some),
            Ok(place) if path.is_dir() => Survey::of(place)?,
            _ => return Ok(None),
        };
        let has_archive = survey.all().any(|files| files.archive.is_some());
        let is_place = has_archive || (!survey.others.is_empty() && !is_data_directory(path));
        Ok(is_place.then_some(survey))
    }

    pub(super) fn of(place: Place) -> Result<Survey, Failure> {
        let listing = place.list()?;
        let piece = listing.iter().find_map(|(name, _)| Piece::parse(name));
        if piece.is_none() && !listing.iter().any(|(name, _)| name == Head::NAME) {
            let others = HistoryFiles::all_in(&place, &listing);
            return Ok(Survey { place, named: None, others, unlisted: None });
        }
        let (parent, name) = place.absolute().split();
        let history = History::parse(&name);
        let (mut others, unlisted) = match history.map(|_| parent.list()).transpose() {
            Ok(around) => (HistoryFiles::all_in(&parent, &around.unwrap_or_default()), None),
            Err(failure) => (Vec::new(), Some(failure)),
        };
        let is_named =
            |it: &mut HistoryFiles| it.archive.as_ref().is_some_and(|it| it.split().1 == name);
        let backups = others.extract_if(.., is_named).last().map(|it| it.backups);
        let named = HistoryFiles {
            cluster: history.map(|it| it.cluster).or(piece.map(|it| it.cluster)),
            archive: Some(place.clone()),
            listing: Some(listing),
            place: parent,
            backups: backups.unwrap_or_default(),
        };
        Ok(Survey { place, named: Some(named), others, unlisted })
    }

    fn all(&self) -> impl Iterator<Item = &HistoryFiles> {
        self.named.iter().chain(&self.others)
    }

    /// Returns whether the path names the directory of one archive.
    pub fn names_archive(&self) -> bool {
        self.named.is_some()
    }

    /// Opens the archive that is meant, for an `option` that needs a log.
    pub fn archive(&self, option: &str) -> Result<Archive, Failure> {
        let archived = Vec::from_iter(self.others.iter().filter(|it| it.archive.is_some()));
        let files = match (&self.named, &archived[..]) {
            (Some(files), _) | (None, &[files]) => files,
            (None, []) if self.others.is_empty() => return Err(self.empty_place_error()),
            (None, []) => {
                let text =
                    format!("{option} needs an archive, and {} has only backups", self.place);
                return Err(Failure::new(exit::USAGE, text));
            }
            (None, several) => return Err(self.ambiguous_place_error(several.iter().copied())),
        };
        files.open_archive().expect("it has one")
    }

    /// Opens the history that is meant. Also returns warnings about other histories that have newer
    /// data.
    pub fn choose(&self) -> Result<(Contents, Vec<String>), Failure> {
        if let Some(named) = &self.named {
            let place = &named.place;
            let newer = newer_than(named, &self.others).map(|other| {
                format!("warning: {} is newer, but of another cluster or history", other.describe())
            });
            let unlisted = self
                .unlisted
                .iter()
                .map(|why| format!("warning: there may be a newer backup in {place}, but {why}"));
            return Ok((Contents::open(named.clone())?, newer.chain(unlisted).collect()));
        }
        let archived = Vec::from_iter(self.others.iter().filter(|it| it.archive.is_some()));
        let files = match (&self.others[..], &archived[..]) {
            ([], _) => return Err(self.empty_place_error()),
            ([only], _) => only,
            (all, [only]) if newer_than(only, all).next().is_none() => only,
            (all, _) => return Err(self.ambiguous_place_error(all.iter())),
        };
        Ok((Contents::open(files.clone())?, Vec::new()))
    }

    /// Opens the history that a drill tests: the latest of the running cluster, or if none is
    /// running, the most recently written one.
    pub(super) fn choose_for_drill(&self, running: Option<ClusterId>) -> Result<Contents, Failure> {
        let eligible = if self.named.is_some() { self.named.as_slice() } else { &self.others };
        // An archive that has lost its head must fail the drill, and not be passed over.
        let stored_last =
            || eligible.iter().max_by_key(|it| it.last_stored().map_or(u64::MAX, |it| it.0));
        let files = match running {
            _ if eligible.is_empty() => return Err(self.empty_place_error()),
            Some(running) => eligible.iter().rfind(|it| it.cluster.is_none_or(|it| it == running)),
            None => stored_last(),
        };
        Contents::open(files.ok_or_else(|| other_cluster_error(&self.place))?.clone())
    }

    fn empty_place_error(&self) -> Failure {
        let hint = match self.place.is_remote {
            true => "; download a backup whose name does not end with .raft",
            false => "",
        };
        data_error(format!("{} holds no archive and no scheduled backup{hint}", self.place))
    }

    fn ambiguous_place_error<'a>(&self, all: impl Iterator<Item = &'a HistoryFiles>) -> Failure {
        let (place, list) =
            (&self.place, Vec::from_iter(all.map(HistoryFiles::describe)).join(", "));
        let text = format!("{place} holds several clusters or histories; name one of {list}");
        Failure::new(exit::USAGE, text)
    }
}

fn newer_than<'a>(
    files: &HistoryFiles,
    all: &'a [HistoryFiles],
) -> impl Iterator<Item = &'a HistoryFiles> + use<'a> {
    // A running archiver advances while this is read, so its archive must not be compared with itself.
    let own = files.archive.as_ref().map(Place::to_string);
    let others =
        Vec::from_iter(all.iter().filter(|it| it.archive.as_ref().map(Place::to_string) != own));
    let stored = others.first().and_then(|_| files.last_stored());
    others.into_iter().filter(move |other| other.last_stored() > stored)
}

pub(super) fn other_cluster_error(place: &Place) -> Failure {
    data_error(format!("{place} has no backup of the running cluster, only of another one"))
}

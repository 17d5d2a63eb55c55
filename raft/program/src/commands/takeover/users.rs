//! Decides which ACL users a cluster has after `raft restore`. Unless the operator asks for the
//! source's users, it must never bring back a login that a node knows to be revoked, nor lock the
//! operator out.

use std::collections::BTreeSet;
use std::path::Path;

use backup::formats::content::Content;
use backup::output::with_unchanged_note;
use backup::restore::data_directory;
use client::login;
use console::exit::{self, Failure};
use console::text;
use messages::{ClusterId, Level};
use redis_server::hash_password;
use store::export;
use store::users::{DEFAULT_NAME, UserId, Users};
use succession::Lineage;

use super::hosts::Hosts;
use super::transfer;

/// What a restore does to the users.
pub struct EffectOnUsers {
    /// The line for the plan.
    pub text: &'static str,
    /// Whether the new cluster refuses this command's login.
    pub locks_out: bool,
}

/// The users of the running cluster.
struct Current {
    lineage: Lineage,
    level: Level,
    users: Users,
}

/// Gives the content the users of the named nodes, unless `wants_source` is set, those were never
/// changed, or the content's own are newer.
pub fn choose(
    content: &mut Content,
    wants_source: bool,
    names: &[String],
    hosts: &Hosts,
) -> Result<EffectOnUsers, Failure> {
    let refusal = |code, text| with_unchanged_note(Failure::new(code, text));
    let source = export::users(&content.replicated.0);
    let is_of_redis = content.cluster == ClusterId(0);
    let omits_users = content.partial.as_ref().map_or(is_of_redis, |partial| !partial.has_users);
    if wants_source && omits_users && source.are_initial() {
        return Err(refusal(exit::USAGE, "--with-users needs a source that includes the users"));
    }
    let current = match fetch(names, hosts) {
        Err(_) if wants_source => None,
        fetched => fetched?,
    };
    match current {
        Some(it) if has_newer_users(content, it.lineage.cluster, &it.users) => {}
        Some(it) if !wants_source && !omits_users && has_missed_changes(content, &it) => {
            let text = "the source has changes to the users that this cluster has missed, so a user \
                 that it has deleted may still exist here. To get the source's users, add \
                 --with-users. To keep the present ones, add --keys '*'";
            return Err(refusal(exit::FAILED, text));
        }
        // A cluster that new hosts have just bootstrapped has no users that are worth keeping.
        Some(it) if !wants_source && !it.users.are_initial() => {
            content.replace_users(it.users, it.level);
            let text =
                "users and passwords stay as they are now; --with-users restores the source's";
            return Ok(EffectOnUsers { text, locks_out: false });
        }
        Some(it) => {
            content.choose_policy(it.users.agreed_policy().map(|policy| (policy, it.level)))
        }
        None => content.choose_policy(None),
    }
    let source = export::users(&content.replicated.0);
    let locks_out = !source.are_initial() && !accepts_login(source);
    if locks_out && !wants_source {
        let text = "the users of the source would refuse this command's login. Use the cluster's \
             secret, or a password that both accept. To restore them anyway, add --with-users";
        return Err(refusal(exit::FAILED, text));
    }
    let text = match source.are_initial() {
        true => "the new cluster has no ACL users, and no password except client.password",
        false => "users and passwords are those of the source, even if they were revoked since",
    };
    Ok(EffectOnUsers { text, locks_out })
}

/// Fails if a restore host by host would undo changes to the users. All hosts must get the same
/// state, so none can keep its own. It looks at the directory `data`, and at those `hosts` that are
/// `listed`, or still run the source's cluster or a successor.
pub fn refuse_outdated_users(
    content: &Content,
    data: &Path,
    listed: &BTreeSet<String>,
    hosts: &Hosts,
) -> Result<(), Failure> {
    let check = |holder: String, cluster, users: Users| {
        let source = export::users(&content.replicated.0);
        // After a takeover, both clusters may have changed their users.
        let is_older = content.cluster == cluster && has_newer_users(content, cluster, &users);
        if users.are_initial() || are_same(source, &users) || is_older {
            return Ok(());
        }
        let text = format!(
            "{holder} has changes to the users that the source lacks, so this restore could bring \
             back revoked passwords. To keep the current users, start the nodes and restore with \
             --cluster. To go back to the source's, add --with-users on every host"
        );
        Err(with_unchanged_note(Failure::new(exit::FAILED, text::plain(&text))))
    };
    if let Some((cluster, users)) = data_directory::users(data) {
        check(data.display().to_string(), cluster, users)?;
    }
    for node in &hosts.answers {
        let Some(host) = node.host(None).filter(|host| !host.is_empty) else { continue };
        let is_of_source = host.lineage.clusters().any(|known| known == content.cluster);
        if (is_of_source || listed.contains(&node.address))
            && let Ok(Some(users)) = transfer::users(node)
        {
            check(format!("node {}", node.name()), host.cluster, users)?;
        }
    }
    Ok(())
}

/// Returns whether both allow the same logins and commands.
fn are_same(one: &Users, other: &Users) -> bool {
    let rules = |users: &Users| {
        let all = Vec::from_iter(users.sorted().iter().map(|it| (it.name.clone(), it.rules())));
        (all, users.node_passwords().are_revoked, users.policy().map_or(0, |it| it.revocations()))
    };
    rules(one) == rules(other)
}

/// Returns the newest users that any of these nodes of one cluster knows.
fn fetch(names: &[String], hosts: &Hosts) -> Result<Option<Current>, Failure> {
    let (mut facts, mut all) = (hosts.facts(), Vec::new());
    facts.retain(|host| names.iter().any(|name| name == host.name()));
    let nodes = names.iter().filter_map(|name| hosts.named(name));
    let level = nodes.clone().filter_map(|node| node.state()?.status.level).max();
    for node in nodes {
        all.extend(transfer::users(node).map_err(|error| {
            let text = format!("cannot read the users of node {}: {error}", node.name());
            with_unchanged_note(Failure::new(exit::UNAVAILABLE, text::plain(&text)))
        })?);
    }
    let newest = all.into_iter().max_by_key(|it| (it.acl_version(), it.version()));
    let level = level.map_or(Level::FIRST, Level);
    Ok(newest.zip(facts.first()).map(|(users, it)| Current {
        lineage: it.lineage.clone(),
        level,
        users,
    }))
}

/// Returns whether the content has seen changes that these users of `cluster` lack, as an archive
/// has if only an outdated node survives.
fn has_newer_users(content: &Content, cluster: ClusterId, users: &Users) -> bool {
    let source = export::users(&content.replicated.0);
    let is_successor =
        !source.are_initial() && content.meta.roles.predecessors().contains(&cluster);
    // Within one cluster, that includes a password which only the nodes' settings have changed.
    (content.cluster == cluster && source.version() > users.version())
        || (is_successor && source.acl_version() > users.acl_version())
}

/// Returns whether the content is of a predecessor, whose users were changed after the running cluster
/// got its state from it. The running cluster may have changed its own too, so neither is newer.
fn has_missed_changes(content: &Content, current: &Current) -> bool {
    let source = export::users(&content.replicated.0);
    current.lineage.predecessors.contains(&content.cluster)
        && !current.users.are_initial()
        && source.acl_version() >= current.users.acl_version()
        && !are_same(source, &current.users)
}

/// Returns whether this process could still log in with these users. The password with which it
/// logs in as `default` may be the nodes' own.
fn accepts_login(users: &Users) -> bool {
    let Some(logins) = login::passwords() else { return true };
    if logins.is_empty() {
        return users.get(UserId::ANONYMOUS).is_some() && !users.requires_node_password();
    }
    logins.iter().any(|(name, password)| {
        let name = name.as_deref().unwrap_or(DEFAULT_NAME);
        let may_be_own = name == DEFAULT_NAME && !users.is_revoked(&hash_password(password));
        users.named(name).is_some_and(|(_, user)| {
            let is_known = user.passwords.contains(&hash_password(password));
            user.is_on && (user.takes_any_password || is_known || may_be_own)
        })
    })
}

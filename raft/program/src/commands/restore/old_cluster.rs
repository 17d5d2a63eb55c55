//! Collects the inputs of `raft restore --supersede` from the command line and this host's
//! settings.

use backup::formats::content::Content;
use backup::restore::data_directory::OldData;
use backup::restore::supersede::{self, OldCluster, RestoreContext};
use client::login;
use client::url::ClusterAddress;
use config::Address;
use config::local_node::LocalNode;
use config::tls::Mode;
use console::exit::{self, Failure};

use crate::options;

/// Returns the nodes that the restored cluster is to stop, if `--supersede` was given. `listed` are the
/// addresses of its hosts, and `old_data` is what the restore replaces on this host.
pub fn find(
    content: &Content,
    options: &options::Restore,
    listed: impl Iterator<Item = String>,
    old_data: Option<&OldData>,
) -> Result<Option<OldCluster>, Failure> {
    if !options.supersede {
        return Ok(None);
    }
    let given = options.old_members.as_deref().map(|text| {
        ClusterAddress::read(text, Address::DEFAULT_PORT)
            .map_err(|wrong| Failure::new(exit::USAGE, format!("--old-members: {wrong}")))
    });
    let given = given.transpose()?.map(|given| given.addresses).unwrap_or_default();
    let wrong = |error: config::ConfigError| Failure::new(exit::CONFIGURATION, error.to_string());
    let node = LocalNode::at(options.config.as_deref()).map_err(wrong)?;
    let secret = node.secret().map_err(wrong)?;
    if options.config.is_some() {
        login::enable_as_node(node.password().map_err(wrong)?.as_ref(), secret.as_ref())?;
    }
    login::require_secret();
    let has_credentials = secret.is_some() || node.tls().map_err(wrong)?.peers != Mode::Off;
    let restoring =
        RestoreContext { listed: listed.collect(), old_data, has_credentials, given: &given };
    supersede::find(content, &restoring).map(Some)
}

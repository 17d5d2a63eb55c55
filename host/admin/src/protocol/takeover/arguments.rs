//! The arguments of `RAFT.TAKEOVER`, as the command writes them and a node reads them.

use messages::{ClusterId, Mandate};
use succession::Request;

use super::recorded::{Id, RecordedPlan, pair, position};
use crate::protocol::report;

pub(crate) const USAGE: &str = "ERR expected PREPARE plan, ENTER OLD NEW, WITHDRAW OLD NEW, RETURN \
                                NEW [void], RESUME OLD NEW service epoch, YIELD OLD NEW [service \
                                epoch [address ...]], JOIN OLD NEW \
                                voter|standby [upto term index] [address ...], UPLOAD state offset \
                                bytes, VERIFY state, DISCARD, FILES, or READ file offset";

/// Returns the arguments for a request.
pub fn write(request: Request) -> Vec<String> {
    let step = |name: &str, clusters: &[ClusterId]| {
        let ids = clusters.iter().map(|cluster| String::from(Id::from(*cluster)));
        Vec::from_iter([name.to_owned()].into_iter().chain(ids))
    };
    let with_mandate = |name, cluster, it: Mandate| {
        [step(name, &[cluster, it.cluster, it.service]), vec![it.epoch.to_string()]].concat()
    };
    match request {
        Request::Prepare(plan) => {
            let json = serde_json::to_string(&RecordedPlan::from(plan)).expect("plain values only");
            vec!["PREPARE".to_owned(), json]
        }
        Request::Enter { from, to } => step("ENTER", &[from, to]),
        Request::Withdraw { from, to } => step("WITHDRAW", &[from, to]),
        Request::Yield { cluster, mandate, .. } if mandate.epoch == 0 => {
            step("YIELD", &[cluster, mandate.cluster])
        }
        Request::Yield { cluster, mandate, hosts } => {
            [with_mandate("YIELD", cluster, mandate), hosts].concat()
        }
        Request::Return { cluster, is_void } => {
            [step("RETURN", &[cluster]), Vec::from_iter(is_void.then(|| "void".to_owned()))]
                .concat()
        }
        Request::Resume { cluster, mandate } => with_mandate("RESUME", cluster, mandate),
        Request::Join { from, to, votes, up_to, hosts } => {
            let part = if votes { "voter" } else { "standby" };
            let limit = up_to
                .map(pair)
                .map(|(term, index)| vec!["upto".to_owned(), term.to_string(), index.to_string()]);
            [step("JOIN", &[from, to]), step(part, &[]), limit.unwrap_or_default(), hosts].concat()
        }
    }
}

/// Returns the request in these arguments, if they are well formed.
pub fn read(step: &str, arguments: &[&str]) -> Option<Request> {
    let id = |text: &&str| report::id(text).map(ClusterId);
    let (step, (first, rest)) = (step.to_ascii_lowercase(), arguments.split_first()?);
    if step == "prepare" && rest.is_empty() {
        return Some(Request::Prepare(serde_json::from_str::<RecordedPlan>(first).ok()?.into()));
    }
    let from = id(first)?;
    let mandate = |[cluster, service, epoch]: [&&str; 3]| {
        Some(Mandate { epoch: epoch.parse().ok()?, cluster: id(cluster)?, service: id(service)? })
    };
    let owned = |hosts: &[&str]| hosts.iter().map(|host| (*host).to_owned()).collect();
    Some(match (&*step, rest) {
        ("enter", [to]) => Request::Enter { from, to: id(to)? },
        ("withdraw", [to]) => Request::Withdraw { from, to: id(to)? },
        ("yield", [to]) => {
            let mandate = Mandate { cluster: id(to)?, ..Mandate::default() };
            Request::Yield { cluster: from, mandate, hosts: Vec::new() }
        }
        ("yield", [to, service, epoch, hosts @ ..]) => Request::Yield {
            cluster: from,
            mandate: mandate([to, service, epoch])?,
            hosts: owned(hosts),
        },
        ("return", [] | ["void"]) => Request::Return { cluster: from, is_void: !rest.is_empty() },
        ("resume", [to, service, epoch]) if to == first => {
            Request::Resume { cluster: from, mandate: mandate([to, service, epoch])? }
        }
        ("join", [to, part @ ("voter" | "standby"), rest @ ..]) => {
            let (up_to, hosts) = match rest {
                ["upto", term, index, hosts @ ..] => {
                    (Some(position((term.parse().ok()?, index.parse().ok()?))), hosts)
                }
                ["upto", ..] => return None,
                hosts => (None, hosts),
            };
            Request::Join { from, to: id(to)?, votes: *part == "voter", up_to, hosts: owned(hosts) }
        }
        _ => return None,
    })
}

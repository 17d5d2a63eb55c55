//! Executes a client's admin requests, and forwards them to the leader if necessary.

use admin::server::audit;
use admin::server::commands::dispatch_or_forward;
use admin::{Caller, Reply};
use store::arguments;

use crate::backend::Backend;
use crate::background::user_sync;
use crate::fetch::admin_adapter::AdminAdapter;
use crate::route_target::classify;
use crate::server::login::Login;

impl<B: Backend> AdminAdapter<'_, B> {
    /// Executes a client's admin request, here or at the leader.
    pub async fn execute_at_leader<'a>(
        &self,
        name: &str,
        arguments: impl IntoIterator<Item = &'a [u8]>,
        login: &Login,
    ) -> Reply {
        let (arguments, forward) = (Vec::from_iter(arguments), |words| self.forward(words, login));
        let execute = dispatch_or_forward(self, name, arguments.clone(), forward);
        audit::admin_request(login.actor(), name, &arguments, execute).await
    }

    /// Forwards an admin request to the leader. The leader trusts this node, so the client's
    /// permissions are first checked again against the leader's current users.
    async fn forward(&self, words: Vec<Vec<u8>>, login: &Login) -> Option<Reply> {
        let (access_control, now) = (&self.server.access_control, (self.server.settings.clock)());
        if login.caller() != Caller::KnowsSecret {
            if !user_sync::fetch_if_leader_known(access_control, self.backend, now).await {
                return None;
            }
            let request = arguments::encode(Vec::from_iter(words.iter().map(Vec::as_slice)));
            if let Err(refusal) = login.check(|| classify(&request).required_claims(&request)) {
                let mut error = Vec::new();
                login.record_denial(refusal, false, now);
                access_control.put_refusal(refusal, &mut error);
                return admin::protocol::resp::read(&mut &error[..]).ok();
            }
        }
        self.backend.forward(words, login.caller()).await
    }
}

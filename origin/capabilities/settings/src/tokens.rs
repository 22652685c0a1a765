//! Signs tokens, so that a backend needs no JWT library.

use std::sync::Arc;

use headwater_access::signing;
use headwater_http::api::{Call, Json, NoContent, Scope};
use headwater_http::{Problem, errors};
use http::Method;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::SettingsService;
use crate::audit::Series;
use crate::claims::{Claims, texts};
use crate::token_key::cannot_sign;

/// What access control accepts.
const TOKEN_BYTES_MAX: usize = 8 << 10;
/// A sale keeps these from all but its clerks, so no log has them.
const PRIVATE_CLAIMS: [&str; 2] = ["name", "bid_limit"];

#[derive(Serialize, JsonSchema)]
struct SignedToken {
    token: String,
    /// Its id, by which it is revoked.
    jti: String,
    /// In Unix seconds.
    expires: u64,
    /// Why it may not work as expected.
    warnings: Vec<&'static str>,
}

pub(crate) fn add(api: &mut Scope<'_, SettingsService>) {
    let summary = "Signs a token with the cluster's own key";
    api.add((Method::POST, "/api/v1/tokens"), "createToken", summary, create)
        .audited(false)
        .fails(&[409]);
    let summary = "Replaces that key, so that no token signed by it opens a session any more";
    api.add((Method::POST, "/api/v1/token-key/rotate"), "rotateTokenKey", summary, rotate)
        .fails(&[409]);
}

async fn create(
    settings: Arc<SettingsService>,
    call: Call<Claims>,
) -> Result<Json<SignedToken>, Problem> {
    settings.require_origin()?;
    let (mut claims, access) = (call.body().await?, &settings.context.access);
    let expires = claims
        .complete(signing::unix_now(), access.issuer_and_audience())
        .map_err(errors::invalid)?;
    let jti = claims.jti.get_or_insert(signing::random_text(12).map_err(cannot_sign)?).clone();
    let Ok(Value::Object(mut members)) = serde_json::to_value(&claims) else {
        return Err(cannot_sign("the claims are no JSON object").into());
    };
    members.retain(|_, value| !value.is_null());
    let token = signing::sign(&settings.private_key().await?, &members.clone().into())
        .map_err(cannot_sign)?;
    if token.len() > TOKEN_BYTES_MAX {
        return Err(errors::invalid(format!(
            "a token has at most {TOKEN_BYTES_MAX} bytes: use fewer, wider patterns"
        )));
    }
    settings.note_key_applications(texts(&claims.publish)).await?;
    members.retain(|name, _| !PRIVATE_CLAIMS.contains(&name.as_str()));
    let entry = settings.audit.entry(call.act(), Some(members));
    match claims.is_for_viewer() {
        true => settings.audit.add(Series::ViewerTokens, entry).await,
        // Nobody gets such a token unless an operator can find and revoke it.
        false => settings.audit.store(entry).await?,
    }
    let mut warnings = Vec::new();
    if !access.is_protected() && (claims.play.is_some() || claims.publish.is_some()) {
        warnings.push("the cluster ignores tokens to play and publish until it has an access rule, a user or a key");
    }
    Ok(Json(SignedToken { token, jti, expires, warnings }))
}

async fn rotate(settings: Arc<SettingsService>, _: Call) -> Result<NoContent, Problem> {
    settings.make_key(true).await?;
    Ok(NoContent)
}

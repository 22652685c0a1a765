// Lets an operator who comes from the console watch a protected stream.
import { json } from '../sdk/request.js';

/** @import { HeadwaterPlayer } from '../sdk/headwater.js' */

/** Has the `Authorization` header of a sign-in, or is empty where the console has needed none. */
export const STORAGE_KEY = 'headwater.authorization';

export function storedAuthorization() {
  try {
    return sessionStorage.getItem(STORAGE_KEY);
  } catch {
    // Storage is blocked.
    return null;
  }
}

/**
 * Gives `player` operator's tokens, or else the token of the sign-in. Returns false if this tab has neither.
 * @param {HeadwaterPlayer} player
 * @param {string} stream
 */
export async function watchAsOperator(player, stream) {
  const authorization = storedAuthorization();
  if (authorization === null) return false;
  const ask = async () => {
    const options = { method: 'POST', headers: authorization ? { authorization } : undefined };
    return /** @type {{token: string}} */ (await json(`/api/v1/streams/${stream}/-/operator-token`, options)).token;
  };
  // A user who may only read the API gets no operator's token.
  const token = await ask().then(
    () => ask,
    () => /^Bearer (.+)/.exec(authorization)?.[1],
  );
  if (token) player.token = token;
  return Boolean(token);
}

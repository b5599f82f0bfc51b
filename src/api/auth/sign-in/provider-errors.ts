/** Extracts the cause from the errors of openid-client and `fetch`, which both hide it in nested fields. */
import * as client from 'openid-client';
import { toError } from '../../../common/errors.ts';

const clientAuthHint = 'check "clientId", "clientSecretFile" and "clientAuth" in the --oidc file';
/** Hints for the OAuth error codes that indicate a configuration error. */
const hintsByCode: ReadonlyMap<unknown, string> = new Map([
  ['invalid_client', clientAuthHint],
  // The code for a disallowed grant type, which some providers also return for a wrong secret.
  ['unauthorized_client', `${clientAuthHint}, and the grants that the provider allows for this client`],
  ['invalid_scope', 'check "scopes" in the --oidc file'],
]);

/** Returns the provider's own description of the failure where it gave one. */
export function describeProviderError(thrown: unknown): string {
  const error = toError(thrown);
  const fields: { readonly error?: unknown; readonly error_description?: unknown } =
    error instanceof client.WWWAuthenticateChallengeError
      ? { error: 'invalid_client', ...error.cause[0]?.parameters }
      : (error as object);
  const [code, description = code] = [fields.error, fields.error_description];
  const hint = hintsByCode.get(code);
  if (typeof description === 'string') return hint === undefined ? description : `${description}; ${hint}`;
  if (error.cause instanceof Error) return describeProviderError(error.cause);
  if (error.cause instanceof Response) return `${error.message}: ${error.cause.url} returned ${error.cause.status}`;
  const { attribute, body } = (error.cause ?? {}) as { attribute?: string; body?: { issuer?: unknown } };
  if (attribute === 'issuer')
    return `issuer mismatch: the provider reports ${JSON.stringify(body?.issuer)}, which "issuer" must match exactly`;
  return error.message || String((error as { code?: unknown }).code);
}

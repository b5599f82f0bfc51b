/** Extracts the cause from the errors of openid-client and `fetch`, which both hide it in nested fields. */
import * as client from 'openid-client';
import { toError } from '../../../common/errors.ts';

const clientAuthHint = 'check "clientId", "clientSecretFile" and "clientAuth" in the --oidc file';

/** Returns the provider's own description of the failure where it gave one. */
export function describeProviderError(thrown: unknown): string {
  const error = toError(thrown);
  const fields: { readonly error?: unknown; readonly error_description?: unknown } =
    error instanceof client.WWWAuthenticateChallengeError
      ? { error: 'invalid_client', ...error.cause[0]?.parameters }
      : (error as object);
  const [code, description = code] = [fields.error, fields.error_description];
  if (typeof description === 'string')
    return code === 'invalid_client' ? `${description}; ${clientAuthHint}` : description;
  if (error.cause instanceof Error) return describeProviderError(error.cause);
  if (error.cause instanceof Response) return `${error.message}: ${error.cause.url} returned ${error.cause.status}`;
  const { attribute, body } = (error.cause ?? {}) as { attribute?: string; body?: { issuer?: unknown } };
  if (attribute === 'issuer')
    return `it calls itself ${JSON.stringify(body?.issuer)}, so "issuer" must be exactly that`;
  return error.message || String((error as { code?: unknown }).code);
}

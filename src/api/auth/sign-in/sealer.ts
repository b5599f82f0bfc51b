/**
 * Authenticated encryption (JWE) of sessions and of the state of pending sign-ins. All nodes share the key, so any node
 * can open what another one has sealed.
 */
import { createHash } from 'node:crypto';
import { EncryptJWT, jwtDecrypt, type JWTPayload } from 'jose';

/** The purpose of a sealed value. A value that was sealed for one purpose cannot be opened for another. */
type Purpose = 'session' | 'sign-in' | 'device';

// oxlint-disable-next-line no-restricted-globals -- Converts a timestamp without reading the clock.
export const toDate = (ms: number): Date => new Date(ms);

export class Sealer {
  readonly #key: Uint8Array;

  constructor(secret: string) {
    this.#key = createHash('sha256').update(secret).digest();
  }

  seal(purpose: Purpose, expiresAtMs: number, content: JWTPayload): Promise<string> {
    return new EncryptJWT(content)
      .setProtectedHeader({ alg: 'dir', enc: 'A256GCM' })
      .setAudience(purpose)
      .setExpirationTime(Math.floor(expiresAtMs / 1_000))
      .encrypt(this.#key);
  }

  /** Rejects if `sealed` is invalid, has another purpose, or has expired at `nowMs`. */
  async open(purpose: Purpose, sealed: string, nowMs: number): Promise<JWTPayload & { readonly exp: number }> {
    const { payload } = await jwtDecrypt(sealed, this.#key, {
      audience: purpose,
      currentDate: toDate(nowMs),
      requiredClaims: ['exp'],
      keyManagementAlgorithms: ['dir'],
      contentEncryptionAlgorithms: ['A256GCM'],
    });
    return { ...payload, exp: Number(payload.exp) };
  }
}

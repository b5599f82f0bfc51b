/**
 * Texts that only the nodes can read or make: sessions, and what a browser keeps while somebody signs in. All nodes have the same
 * key, so each can go on where another one began.
 */
import { createHash } from 'node:crypto';
import { EncryptJWT, jwtDecrypt, type JWTPayload } from 'jose';

/** What a sealed text is for. One for another use is refused. */
type Use = 'session' | 'sign-in' | 'device';

// oxlint-disable-next-line no-restricted-globals -- It writes a time, and does not read the clock.
export const dateOf = (ms: number): Date => new Date(ms);

export class Seal {
  readonly #key: Uint8Array;

  constructor(secret: string) {
    this.#key = createHash('sha256').update(secret).digest();
  }

  seal(use: Use, deadlineMs: number, content: JWTPayload): Promise<string> {
    return new EncryptJWT(content)
      .setProtectedHeader({ alg: 'dir', enc: 'A256GCM' })
      .setAudience(use)
      .setExpirationTime(Math.floor(deadlineMs / 1_000))
      .encrypt(this.#key);
  }

  /** Rejects if this is no such text, or if its time is over by `nowMs`. */
  async open(use: Use, sealed: string, nowMs: number): Promise<JWTPayload & { readonly exp: number }> {
    const { payload } = await jwtDecrypt(sealed, this.#key, {
      audience: use,
      currentDate: dateOf(nowMs),
      requiredClaims: ['exp'],
      keyManagementAlgorithms: ['dir'],
      contentEncryptionAlgorithms: ['A256GCM'],
    });
    return { ...payload, exp: Number(payload.exp) };
  }
}

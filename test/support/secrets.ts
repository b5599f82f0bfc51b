/** Tokens and keys must never be in a log. Tests can tell them by their form, so all tests watch for them. */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { pino } from 'pino';
import type { Logger } from '../../src/common/logger.ts';

/** The key of `--redact-hash` in tests. */
export const testHashKey = 'k'.repeat(32);
/**
 * A token as `quorate token create` makes it, the header of any token, a private key, and the key above, as text or as the
 * bytes of a buffer.
 */
const secret = /qrt_[\w-]{8,}|\b(?:bearer|basic) [\w.~+/-]{12,}|PRIVATE KEY|k{32}|(?:107,){31}/i;

/** The token of a client in a test. The same name always has the same one. */
export const testToken = (name: string): string => `qrt_${createHash('sha256').update(name).digest('base64url')}`;

/** An entry for `tokens` in the file of `--auth`. */
export const tokenEntry = (name: string, roles: readonly string[], rest: object = {}): object => ({
  name,
  sha256: createHash('sha256').update(testToken(name)).digest('hex'),
  roles,
  ...rest,
});

/** Notes each line of a log that has a secret in it. */
export class LeakWatch {
  readonly #leaks: string[] = [];

  look(line: string): void {
    if (secret.test(line)) this.#leaks.push(line);
  }

  /** The log of a node in this process, at the finest level. It shows nothing. */
  readonly logger: Logger = pino({ level: 'trace' }, { write: (line: string) => this.look(line) });

  /** Throws if a secret was in the log. */
  check(): void {
    if (this.#leaks.length > 0) throw new Error(`there is a secret in the log: ${this.#leaks.join('\n')}`);
  }
}

/** Writes the file of `--auth`, and returns its path. */
export function writeAuthFile(path: string, file: object): string {
  writeFileSync(path, JSON.stringify(file));
  return path;
}

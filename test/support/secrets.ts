/**
 * Test credentials, and a detector for secrets in logs. Tokens and keys have recognizable formats, so every test can
 * check that they are never logged.
 */
import { createHash } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { pino } from 'pino';
import type { Logger } from '../../src/common/logger.ts';

/** The key for `--redact-hash` in tests. */
export const testHashKey = 'k'.repeat(32);
/**
 * Matches a token from `quorate token create`, an Authorization header, a private key, and `testHashKey` as a string or
 * as a serialized buffer.
 */
const secretPattern = /qrt_[\w-]{8,}|\b(?:bearer|basic) [\w.~+/-]{12,}|PRIVATE KEY|k{32}|(?:107,){31}/i;

/** Derives a deterministic token from a client name. */
export const deriveTestToken = (name: string): string => `qrt_${createHash('sha256').update(name).digest('base64url')}`;

/** Creates an entry for `tokens` in the `--auth` file. */
export const createTokenEntry = (name: string, roles: readonly string[], extraFields: object = {}): object => ({
  name,
  sha256: createHash('sha256').update(deriveTestToken(name)).digest('hex'),
  roles,
  ...extraFields,
});

/** Records every log line that contains a secret. */
export class LeakDetector {
  readonly #leaks: string[] = [];

  scan(line: string): void {
    if (secretPattern.test(line)) this.#leaks.push(line);
  }

  /** A trace-level logger for an in-process node. Its lines are scanned and then discarded. */
  readonly logger: Logger = pino({ level: 'trace' }, { write: (line: string) => this.scan(line) });

  /** Throws if a secret was logged. */
  check(): void {
    if (this.#leaks.length > 0) throw new Error(`there is a secret in the log: ${this.#leaks.join('\n')}`);
  }
}

/** Writes an `--auth` file and returns its path. */
export function writeAuthFile(path: string, file: object): string {
  writeFileSync(path, JSON.stringify(file));
  return path;
}

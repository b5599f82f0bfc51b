/** The flags of `quorate start` for the archive. */
import { resolve } from 'node:path';
import { dayMs } from '../common/units.ts';
import { parseAge } from './flag-values.ts';
import { Refusal } from './settings.ts';

export interface ArchiveConfig {
  readonly place: string;
  /** How often there is a new file. */
  readonly everyMs: number;
  /** For how long traces are kept that meet a service; `*`: all others. Empty: for ever. */
  readonly keep: readonly { readonly service: string; readonly days: number }[];
  /** Traces can be proven. */
  readonly proofs?: boolean;
  /** The path of the executable; null selects the bundled library, or else the executable on the PATH. */
  readonly duckdb: string | null;
}

/** `payment=400d,*=30d` */
export function parseKeepRules(text: string): ArchiveConfig['keep'] | Refusal {
  const rules = text.split(',').map((rule) => {
    const at = rule.lastIndexOf('=');
    const age = parseAge(rule.slice(at + 1).trim());
    return { service: rule.slice(0, Math.max(0, at)).trim(), days: typeof age === 'number' ? age / dayMs : 0 };
  });
  const isWhole = rules.every(({ service, days }) => service !== '' && Number.isInteger(days) && days > 0);
  const isClear = new Set(rules.map(({ service }) => service)).size === rules.length;
  return isWhole && isClear
    ? rules
    : new Refusal(
        'does not say how long traces are kept. Use SERVICE=AGE,... in whole days, for example payment=400d,*=30d',
      );
}

/** A directory, or a bucket with the beginning of all keys. */
export function parsePlace(text: string): string | Refusal {
  if (/^s3:\/\/[a-z\d][a-z\d.-]{1,62}(?:\/[\w!.*'()/-]*)?$/i.test(text)) return text.replace(/\/+$/, '');
  if (/^s3:\/\/.*:.*@/s.test(text))
    return new Refusal(
      'must not contain credentials. Use s3://BUCKET/PREFIX, and set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    );
  return text === '' || /^[a-z\d]+:\/\//i.test(text)
    ? new Refusal('is no place for an archive. Use a directory, or a bucket such as s3://traces/quorate')
    : resolve(text);
}

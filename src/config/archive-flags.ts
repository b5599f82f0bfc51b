/** The archive flags of `quorate start`. */
import { resolve } from 'node:path';
import { dayMs } from '../common/units.ts';
import { parseDurationMs } from './flag-values.ts';
import { InvalidValue } from './settings.ts';

export interface ArchiveConfig {
  readonly location: string;
  /** Interval between archive files. */
  readonly everyMs: number;
  /**
   * How long to keep the traces that involve each service. The service `*` matches all other services. If the list is
   * empty, traces are kept forever.
   */
  readonly keep: readonly { readonly service: string; readonly days: number }[];
  /** Whether to record the hashes that proofs need. */
  readonly proofs?: boolean;
  /** The path of the DuckDB executable. Null selects the bundled library, or else the executable on the PATH. */
  readonly duckdb: string | null;
}

/** Parses retention rules such as `payment=400d,*=30d`. */
export function parseKeepRules(text: string): ArchiveConfig['keep'] | InvalidValue {
  const rules = text.split(',').map((rule) => {
    const separator = rule.lastIndexOf('=');
    const ageMs = parseDurationMs(rule.slice(separator + 1).trim());
    return {
      service: rule.slice(0, Math.max(0, separator)).trim(),
      days: typeof ageMs === 'number' ? ageMs / dayMs : 0,
    };
  });
  const areValid = rules.every(({ service, days }) => service !== '' && Number.isInteger(days) && days > 0);
  const areDistinct = new Set(rules.map(({ service }) => service)).size === rules.length;
  return areValid && areDistinct
    ? rules
    : new InvalidValue(
        'is not a valid list of retention rules. Use SERVICE=AGE,... in whole days, for example payment=400d,*=30d',
      );
}

/** Parses a directory, or an S3 bucket with an optional key prefix. */
export function parseArchiveLocation(text: string): string | InvalidValue {
  if (/^s3:\/\/[a-z\d][a-z\d.-]{1,62}(?:\/[\w!.*'()/-]*)?$/i.test(text)) return text.replace(/\/+$/, '');
  if (/^s3:\/\/.*:.*@/s.test(text))
    return new InvalidValue(
      'must not contain credentials. Use s3://BUCKET/PREFIX, and set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    );
  return text === '' || /^[a-z\d]+:\/\//i.test(text)
    ? new InvalidValue('is not a valid archive location. Use a directory, or a bucket such as s3://traces/quorate')
    : resolve(text);
}

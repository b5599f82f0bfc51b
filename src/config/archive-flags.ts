/** Parses the values of the archive flags of `quorate start`, which node-flags.ts declares. */
import { resolve } from 'node:path';
import { invalidTenantNameMessage, isTenantName } from '../common/tenants.ts';
import { dayMs } from '../common/units.ts';
import { diagnoseNames, findAmbiguousMinutes, parseRetentionMs, splitItems } from './flag-values.ts';
import { findNameProblem } from './name-problems.ts';
import { InvalidValue } from './settings.ts';

export interface ArchiveConfig {
  readonly location: string;
  /** Interval between archive files. */
  readonly everyMs: number;
  /**
   * How long to keep the traces that involve each service. The service `*` matches all other services, and a rule
   * without a tenant applies to all tenants. If the list is empty, traces are kept forever.
   */
  readonly keep: readonly { readonly service: string; readonly days: number; readonly tenant?: string }[];
  /** The path of the `--archive-rules` file. */
  readonly rulesFile?: string;
  /** Spans of a trace that arrive within this time share its longest retention period. */
  /** Whether to record the hashes that proofs need. */
  readonly proofs?: boolean;
  /** The path of the DuckDB executable. Null selects the bundled library, or else the executable on the PATH. */
  readonly duckdb: string | null;
}

/** `isLiteral` confirms a service name that looks like a list or a pattern. */
type WrittenRule = ArchiveConfig['keep'][number] & { readonly age: string; readonly isLiteral: boolean };

const splitRules = (text: string): WrittenRule[] =>
  splitItems(text).map((item) => {
    const rule = item.replace(/:literal$/, '');
    const separatorOffset = rule.lastIndexOf('=');
    const [age = '', tenant] = rule.slice(separatorOffset + 1).split(/@(.*)/s);
    const ageMs = parseRetentionMs(age.trim());
    return {
      service: rule.slice(0, Math.max(0, separatorOffset)).trim(),
      days: typeof ageMs === 'number' ? ageMs / dayMs : 0,
      ...(tenant !== undefined && { tenant: tenant.trim() }),
      age: age.trim(),
      isLiteral: rule !== item,
    };
  });

const toRuleKeys = (rules: readonly WrittenRule[]): Set<string> =>
  new Set(rules.map(({ service, tenant = '' }) => `${tenant},${service}`));

/** Whether `text` has a rule for every service and tenant for which `earlierText` has one. */
export const hasAllRetentionRules = (text: string, earlierText: string): boolean =>
  earlierText === '' || toRuleKeys(splitRules(text)).isSupersetOf(toRuleKeys(splitRules(earlierText)));

/**
 * Parses retention rules such as `payment=400d,*=30d,*=7d@staging`. The tenant and `:literal` follow the age, because a
 * service name can contain any separator. There, they also make older releases reject the rule instead of misreading it.
 */
export function parseRetentionRules(text: string): ArchiveConfig['keep'] | InvalidValue {
  const rules = splitRules(text);
  for (const { age } of rules) {
    const ambiguity = findAmbiguousMinutes(age);
    if (ambiguity !== null) return new InvalidValue(`has the age ${age}, which ${ambiguity.reason}`);
  }
  const areValid = rules.every(({ service, days }) => isServiceName(service) && Number.isInteger(days) && days > 0);
  const defaultRules = rules.filter(({ service }) => service === '*');
  if (!areValid || toRuleKeys(rules).size < rules.length || defaultRules.some(({ isLiteral }) => isLiteral))
    return new InvalidValue(
      'is not a valid list of retention rules. Use SERVICE=AGE,... in whole days, for example payment=400d,*=30d. For a single tenant, use SERVICE=AGE@TENANT',
    );
  const defaultDays = new Map(defaultRules.map(({ tenant, days }) => [tenant, days]));
  for (const { service, days, tenant, isLiteral } of rules) {
    const problem = service === '*' || isLiteral ? null : findNameProblem(service);
    // The services that were meant would fall under the shorter default rule.
    if (problem?.isPlausible === false && (defaultDays.get(tenant) ?? defaultDays.get(undefined) ?? Infinity) < days)
      return new InvalidValue(
        `has the service ${JSON.stringify(service)}, which ${problem.reason}. Give each service its own rule, or confirm this exact name with SERVICE=AGE:literal`,
      );
  }
  return rules.every(({ tenant }) => tenant === undefined || isTenantName(tenant))
    ? rules.map(({ service, days, tenant }) => ({ service, days, ...(tenant !== undefined && { tenant }) }))
    : new InvalidValue(`has an invalid tenant. The name after "@" ${invalidTenantNameMessage}`);
}

/** Returns warnings about rules that probably match no service, in the form of `Setting.diagnose`. */
export function diagnoseRetentionRules(text: string): string[] {
  const services = splitRules(text).flatMap(({ service, isLiteral }) => (service === '*' || isLiteral ? [] : service));
  const hasMisplacedTenant = services.some((service) => /.@/.test(service));
  return [
    ...diagnoseNames(services),
    ...(hasMisplacedTenant ? ['has "@" in a service name. To select a tenant, use SERVICE=AGE@TENANT'] : []),
  ];
}

/** Rejects a name such as `payment=400d audit`, which results from rules that are not separated by a comma. */
const isServiceName = (name: string): boolean => name !== '' && !/=\s*\d.*[\s;]/.test(name);

/** Parses a directory, or an S3 bucket with an optional key prefix. */
export function parseArchiveLocation(text: string): string | InvalidValue {
  if (/^s3:\/\/[A-Za-z\d][A-Za-z\d.-]{1,62}(?:\/[\w!.*'()/-]*)?$/.test(text)) return text.replace(/\/+$/, '');
  if (/^s3:\/\/.*:.*@/s.test(text))
    return new InvalidValue(
      'must not contain credentials. Use s3://BUCKET/PREFIX, and set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY',
    );
  return text === '' || /^[a-z\d]+:\/\//i.test(text)
    ? new InvalidValue('is not a valid archive location. Use a directory, or a bucket such as s3://traces/quorate')
    : resolve(text);
}

/**
 * Whether a path starts like `user@host:/path` or `remote:bucket`. A colon after a single letter belongs to a Windows
 * drive, one before a digit to a time of day, and one before two slashes to a URL.
 */
export const isRemoteSyntax = (text: string): boolean => /^[^/\\]{2,}:(?!\d|\/\/)/.test(text);

/**
 * Like `parseArchiveLocation`, but returns a path in remote syntax unresolved, because only the command can check
 * whether a local directory has that name.
 */
export function parseDestination(text: string): string | InvalidValue {
  const location = parseArchiveLocation(text);
  return location instanceof InvalidValue || !isRemoteSyntax(text) ? location : text;
}

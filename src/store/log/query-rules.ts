/** The rules of `--archive-rules`, which keep archived traces for longer if they match a query (rule J15). */
import { anyTenant } from '../../common/tenants.ts';
import { sha256Hex } from '../../platform/digest.ts';
import type { QueryRule } from '../../raft/types.ts';
import {
  boolean,
  list,
  optional,
  type Read,
  type Reader,
  type ReadersOf,
  shape,
  string,
  wholeNumber,
} from '../shape.ts';

export const queryRules: Reader<readonly QueryRule[]> = list(
  shape({
    name: string,
    tenant: string,
    query: string,
    samplePpm: wholeNumber,
    days: wholeNumber,
    level16: optional(shape({ query: string, isIncluded: boolean })),
  } satisfies ReadersOf<QueryRule>),
);

/** Every journal entry repeats the settings, so only the first one after a change has the rules themselves. */
export const recordedQueryRules = shape({ digest: string, rules: optional(queryRules) });
export type RecordedQueryRules = Read<typeof recordedQueryRules>;

export const computeRulesDigest = (rules: readonly QueryRule[]): string =>
  sha256Hex(Buffer.from(JSON.stringify(queryRules(rules))));

/** Identifies the matches of a rule, which an edited rule must not inherit. */
export const getQueryRuleKey = (rule: QueryRule): string =>
  `${rule.tenant}/${rule.name}/${computeRulesDigest([rule]).slice(0, 8)}`;

export const appliesToTenant = (rule: Pick<QueryRule, 'tenant'>, tenant: string): boolean =>
  rule.tenant === anyTenant || rule.tenant === tenant;

const includesQuery = (rule: QueryRule, other: QueryRule): boolean =>
  rule.tenant === other.tenant &&
  rule.name === other.name &&
  (rule.query === other.query || (rule.level16?.isIncluded === true && rule.level16.query === other.query));

/** Whether `rules` has each rule of `other`, with at least its period and its sample. */
export const hasAllQueryRules = (rules: readonly QueryRule[], other: readonly QueryRule[]): boolean =>
  other.every((required) =>
    rules.some(
      (rule) => includesQuery(rule, required) && rule.days >= required.days && rule.samplePpm >= required.samplePpm,
    ),
  );

/** Returns rules that keep every trace at least as long as either set does. */
export function mergeQueryRules(a: readonly QueryRule[], b: readonly QueryRule[]): readonly QueryRule[] {
  if (hasAllQueryRules(a, b)) return a;
  return [...a.filter((rule) => !hasAllQueryRules(b, [rule])), ...b.filter((rule) => !isExceededIn(a, rule))];
}

const isExceededIn = (rules: readonly QueryRule[], rule: QueryRule): boolean =>
  rules.some((other) => hasAllQueryRules([other], [rule]) && !hasAllQueryRules([rule], [other]));

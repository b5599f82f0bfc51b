/** Records the rules of `--archive-rules` in the journal, finds them again, and reports their matches (rule J15). */
import { dayMs } from '../common/units.ts';
import { toLevel16Query } from '../query/language/level-16-rules.ts';
import type { QueryRule } from '../raft/types.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import type { ArchivedFile, ArchiveSettings } from '../store/log/archive-record.ts';
import { computeRulesDigest, getQueryRuleKey, type RecordedQueryRules } from '../store/log/query-rules.ts';
import { memoizeByJournal } from './journal-memo.ts';

/** Whether the spans of one trace can have different periods, so that its parts must be compared at expiry. */
export const hasSelectiveRules = ({ keep, queryRules }: ArchiveSettings): boolean =>
  queryRules !== undefined || keep.some(({ service }) => service !== '*');

/** Returns the value for an entry that follows one with the settings `previous`. */
export function recordQueryRules(
  rules: readonly QueryRule[],
  previous: ArchiveSettings | undefined,
): RecordedQueryRules | undefined {
  if (rules.length === 0) return undefined;
  const digest = computeRulesDigest(rules);
  return previous?.queryRules?.digest === digest ? { digest } : { digest, rules };
}

/** Throws if the journal lacks the rules, because the traces would otherwise expire early. */
export function findQueryRules(
  entries: readonly JournalEntry[],
  { queryRules }: ArchiveSettings,
): readonly QueryRule[] {
  if (queryRules === undefined) return [];
  const hasRules = ({ settings }: JournalEntry): boolean =>
    settings.queryRules?.digest === queryRules.digest && settings.queryRules.rules !== undefined;
  const rules = queryRules.rules ?? entries.findLast(hasRules)?.settings.queryRules?.rules;
  if (rules === undefined) throw new Error('the archive journal lacks the rules of --archive-rules that it refers to');
  return rules;
}

/** Its `query` is ready for a search. */
export interface QueryRuleStatus extends Omit<QueryRule, 'level16'> {
  /** The traces that matched in the last day of the archive. Null if the rule has not applied to a file yet. */
  readonly matchedTraces: number | null;
  /** Why the rule may keep no traces. */
  readonly warnings: readonly string[];
}

export const noMatchWarning =
  'It matched no trace in the last day. Check its tenant, and try its query with `quorate trace search`.';

const sumRecentMatches = memoizeByJournal((files: readonly ArchivedFile[]) => {
  const fromMs = files.reduce((latestMs, { lastMs }) => Math.max(latestMs, lastMs), 0) - dayMs;
  const totals = new Map<string, number>();
  for (const { lastMs, ruleMatches } of files)
    if (ruleMatches !== undefined && lastMs > fromMs)
      for (const [key, count] of Object.entries(ruleMatches)) totals.set(key, (totals.get(key) ?? 0) + count);
  return totals;
});

export const describeQueryRules = (
  rules: readonly QueryRule[],
  files: readonly ArchivedFile[],
): Omit<QueryRuleStatus, 'warnings'>[] =>
  rules.map((rule) => {
    const { name, tenant, query, samplePpm, days } = rule;
    const matchedTraces = sumRecentMatches(files).get(getQueryRuleKey(rule)) ?? null;
    return { name, tenant, query: toLevel16Query(query), samplePpm, days, matchedTraces };
  });

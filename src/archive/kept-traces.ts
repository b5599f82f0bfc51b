/**
 * Derives from the archive journal since when the archive has every trace that a query selects. That can be long before
 * it has all traces, if a rule of `--archive-rules` or `--archive-keep` covers the query (rule J15 in docs/protocol.md).
 *
 * A *period* is a run of journal entries with the same retention rules. It governs the files that start after its first
 * entry, up to the first entry of the next period.
 */
import { defaultTenant } from '../common/tenants.ts';
import { dayMs } from '../common/units.ts';
import { requiresSpan } from '../query/language/implication.ts';
import { parseRecordedRule } from '../query/language/level-16-rules.ts';
import { matchName, type SpanCondition, type TraceCondition } from '../query/language/query.ts';
import type { TimeRangeNs } from '../query/time/time-range.ts';
import type { LogBase, QueryRule } from '../raft/types.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import type { ArchivedFile, KeepRule } from '../store/log/archive-record.ts';
import { findKeepDays } from '../store/log/keep-rules.ts';
import { appliesToTenant } from '../store/log/query-rules.ts';
import { findSkipEndMs, mapRemovedFiles } from './coverage.ts';
import { overlapsTime } from './file-list.ts';
import { memoizeByJournal } from './journal-memo.ts';
import { listLiveFiles } from './live-files.ts';

export interface TraceSelection {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** Null for all tenants. */
  readonly tenants: ReadonlySet<string> | null;
}

interface Period {
  readonly keep: readonly KeepRule[];
  readonly unsampledRules: readonly (QueryRule & { readonly condition: SpanCondition })[];
  /** An upper bound on the entry times of its files. */
  readonly endMs: number;
}

const allPpm = 1_000_000;
/** Stands for the tenants that no rule names. */
const otherTenant = '';

const listExpiredFiles = (entries: readonly JournalEntry[]): ArchivedFile[] =>
  [...mapRemovedFiles(entries).values()].flatMap(({ file, reason }) => (reason === 'expired' ? file : []));

/** Returns the periods of which a file may have expired. */
const listThinnedPeriods = memoizeByJournal((entries): readonly Period[] => {
  const getKey = (entry?: JournalEntry): string =>
    JSON.stringify([entry?.settings.keep, entry?.settings.queryRules?.digest]);
  const starts = entries.filter((entry, position) => getKey(entry) !== getKey(entries[position - 1]));
  const expiredFiles = listExpiredFiles(entries);
  const lastExpiredIndex = expiredFiles.reduce((index, { first }) => Math.max(index, first), 0);
  const findEndMs = (next: JournalEntry | undefined): number =>
    [...listLiveFiles(entries), ...expiredFiles].reduce(
      (endMs, { first, firstMs }) => (first > (next?.index ?? Infinity) ? Math.min(endMs, firstMs) : endMs),
      Infinity,
    );
  return starts.flatMap(({ index, settings: { keep, queryRules } }, position) => {
    if (position > 0 && index >= lastExpiredIndex) return [];
    const recorded = entries.find(
      ({ settings }) => settings.queryRules?.rules !== undefined && settings.queryRules.digest === queryRules?.digest,
    );
    const unsampledRules = (recorded?.settings.queryRules?.rules ?? [])
      .filter(({ samplePpm }) => samplePpm === allPpm)
      .map((rule) => ({
        ...rule,
        condition: parseRecordedRule(rule.query),
      }));
    return { keep, unsampledRules, endMs: findEndMs(starts[position + 1]) };
  });
});

/** Returns the expired files to which the rules did not apply: those of another log, and those that went missing. */
const listUngovernedFiles = memoizeByJournal((entries): readonly ArchivedFile[] => {
  const droppedNames = new Set(entries.flatMap((entry) => (entry.what === 'adopt' ? entry.names : [])));
  return listExpiredFiles(entries).filter(({ name, first }) => first === 0 || droppedNames.has(name));
});

/** Returns the shortest time for which the rules keep a matching trace of a tenant. */
function findKeptDays({ keep, unsampledRules }: Period, tenant: string, traces: TraceCondition): number {
  const selects = (conditions: readonly SpanCondition[]): boolean =>
    requiresSpan(traces, { kind: 'or', operands: conditions });
  const guarantees = [
    ...unsampledRules.filter((rule) => appliesToTenant(rule, tenant)),
    ...keep
      .filter(({ service }) => service !== '*')
      .map(({ service }) => ({ condition: matchName('service', service), days: findKeepDays(keep, tenant, service) })),
  ];
  const selectsKeptFor = (minDays: number): boolean =>
    selects(guarantees.filter(({ days }) => days >= minDays).map(({ condition }) => condition));
  const shortestDays = Math.min(
    ...['*', ...keep.map(({ service }) => service)].map((service) => findKeepDays(keep, tenant, service)),
  );
  return Math.max(shortestDays, ...[...new Set(guarantees.map(({ days }) => days))].filter(selectsKeptFor));
}

function listTenants(entries: readonly JournalEntry[], { keep }: Period): string[] {
  const hasTenants = entries.at(-1)?.settings.hasTenants === true;
  return hasTenants ? [otherTenant, ...keep.flatMap(({ tenant }) => tenant ?? [])] : [defaultTenant];
}

/**
 * Returns the entry time since which the selected traces are in the archive or the log, unless a file was lost. Returns
 * Infinity if no file has expired, or if the rules guarantee nothing. `nowMs` must not precede the expiry of any file.
 */
export function findKeptFromMs(
  entries: readonly JournalEntry[],
  base: Pick<LogBase, 'position'>,
  { traces, time, tenants }: TraceSelection,
  nowMs: number,
): number {
  if (listExpiredFiles(entries).length === 0) return Infinity;
  const hasExpiredUnarchived = base.position.index > (entries.at(-1)?.to ?? 0);
  if (hasExpiredUnarchived || listUngovernedFiles(entries).some((file) => overlapsTime(file, time))) return Infinity;
  const hasBegunLate = (entries[0]?.to ?? 0) > 0;
  const beginMs = hasBegunLate ? (listLiveFiles(entries).find(({ first }) => first > 0)?.firstMs ?? Infinity) : 0;
  const thinnedThroughMs = listThinnedPeriods(entries).map((period) => {
    const days = Array.from(tenants ?? listTenants(entries, period), (tenant) => findKeptDays(period, tenant, traces));
    return Math.min(period.endMs, nowMs - Math.min(...days) * dayMs);
  });
  return Math.max(beginMs, findSkipEndMs(entries), ...thinnedThroughMs);
}

/**
 * Derives the cluster's retention from its record and from the flags that the voters report (rule SP7 in
 * docs/protocol.md). Each setting is decided separately:
 *
 * - A value that a voter has confirmed applies. So does one that all voters report, unless it weakens `--archive-rules`.
 * - Otherwise the longest of the recorded and the reported values applies.
 * - Without a record, nothing is decided until enough voters have reported.
 */
import { isDeepStrictEqual } from 'node:util';
import { formatConfirmation, type RetentionSetting } from '../../common/safety-policy.ts';
import type { NodeId, RecordedSetting, RetentionRecord, RetentionValues } from '../../raft/types.ts';
import { isKeptAsLong, mergeKeepRules } from '../../store/log/keep-rules.ts';
import { hasAllQueryRules, mergeQueryRules } from '../../store/log/query-rules.ts';

export interface VoterRetention {
  readonly node: NodeId;
  /** Null if the voter has not reported. Without `--archive`, it has no values for the archive. */
  readonly flags: Partial<RetentionValues> | null;
  readonly confirmations: readonly string[];
}

export interface RetentionReports {
  readonly voters: readonly VoterRetention[];
  /** Whether the reports of these voters suffice to decide a setting that is not recorded. */
  readonly isSufficient: (nodes: readonly NodeId[]) => boolean;
}

/** The values of a setting form a semilattice, because one set of rules can be both longer and shorter than another. */
interface ValueOrder<Value> {
  readonly isAsLong: (value: Value, other: Value) => boolean;
  readonly getLongest: (a: Value, b: Value) => Value;
  /** The value that is not recorded at first, so that a cluster without retention writes no entry. */
  readonly unlimited?: Value;
  /** Marks a setting that only a confirmation can weaken, and identifies its weakest value, which needs no record. */
  readonly isEmpty?: (value: Value) => boolean;
}

const limitOrder: ValueOrder<number | null> = {
  isAsLong: (value, other) => (value ?? Infinity) >= (other ?? Infinity),
  getLongest: (a, b) => (a === null || b === null ? null : Math.max(a, b)),
  unlimited: null,
};

const orders: { readonly [Setting in RetentionSetting]: ValueOrder<RetentionValues[Setting]> } = {
  retention: limitOrder,
  'retention-bytes': limitOrder,
  'archive-keep': {
    isAsLong: (rules, other) => isDeepStrictEqual(rules, other) || isKeptAsLong(rules, other),
    getLongest: (a, b) => (isDeepStrictEqual(a, b) ? a : mergeKeepRules(a, b)),
  },
  'archive-rules': { isAsLong: hasAllQueryRules, getLongest: mergeQueryRules, isEmpty: (rules) => rules.length === 0 },
};

const buildRecord = (
  previous: Pick<RetentionRecord, 'archive-trace-window'>,
  build: <Setting extends RetentionSetting>(setting: Setting) => RecordedSetting<RetentionValues[Setting]>,
): RetentionRecord => ({
  retention: build('retention'),
  'retention-bytes': build('retention-bytes'),
  'archive-keep': build('archive-keep'),
  'archive-trace-window': previous['archive-trace-window'],
  'archive-rules': build('archive-rules'),
});

export const emptyRetentionRecord = buildRecord({ 'archive-trace-window': { version: 0 } }, () => ({ version: 0 }));

/** Returns the record that a restored or recovered cluster starts from (rule SP5). */
export const withoutRetentionValues = (record: RetentionRecord): RetentionRecord =>
  buildRecord(record, (setting) => ({ version: record[setting].version }));

export function isSameRetention<Setting extends RetentionSetting>(
  setting: Setting,
  a: RetentionValues[Setting],
  b: RetentionValues[Setting],
): boolean {
  return orders[setting].isAsLong(a, b) && orders[setting].isAsLong(b, a);
}

/** The result equals `record` if there is nothing to propose. */
export const planRetentionRecord = (record: RetentionRecord, reports: RetentionReports): RetentionRecord =>
  buildRecord(record, (setting) => planSetting(setting, record[setting], reports));

/** Returns what applies until `planned` is committed: its longer values, but not yet its shorter ones. */
export const getRetentionInForce = (record: RetentionRecord, planned: RetentionRecord): RetentionRecord =>
  buildRecord(record, (setting) => {
    const { version, value: recordedValue } = record[setting];
    const { value } = planned[setting];
    if (value === undefined) return record[setting];
    return { version, value: recordedValue === undefined ? value : orders[setting].getLongest(recordedValue, value) };
  });

function planSetting<Setting extends RetentionSetting>(
  setting: Setting,
  recorded: RecordedSetting<RetentionValues[Setting]>,
  { voters, isSufficient }: RetentionReports,
): RecordedSetting<RetentionValues[Setting]> {
  type Value = RetentionValues[Setting];
  const { isAsLong, getLongest, unlimited, isEmpty }: ValueOrder<Value> = orders[setting];
  const { version, value: current, confirmedBy } = recorded;
  const reports = voters.flatMap(({ node, flags, confirmations }) => {
    const value: Value | undefined = flags?.[setting];
    return value === undefined ? [] : [{ node, value, confirmations }];
  });
  if (reports.length === 0) return recorded;
  const findLongest = (candidates: typeof reports): Value =>
    candidates.map(({ value }): Value => value).reduce(getLongest);
  const changeTo = (value: Value): RecordedSetting<Value> => {
    if (current === undefined) return value === unlimited ? recorded : { version: version + 1, value };
    return isSameRetention(setting, value, current) ? { version, value: current } : { version: version + 1, value };
  };
  const longest = findLongest(reports);
  const hasAllReports = reports.length === voters.length;
  if (isEmpty !== undefined && current === undefined) return isEmpty(longest) ? recorded : changeTo(longest);
  const needsConfirmation = isEmpty !== undefined && current !== undefined && !isAsLong(longest, current);
  if (hasAllReports && !needsConfirmation && reports.every(({ value }) => isAsLong(value, longest)))
    return changeTo(longest);

  const confirmed = reports.filter(
    ({ value, confirmations }) =>
      confirmations.includes(formatConfirmation(setting, version)) &&
      (current === undefined ? value !== unlimited : !isAsLong(value, current)),
  );
  if (confirmed[0] !== undefined) return { ...changeTo(findLongest(confirmed)), confirmedBy: confirmed[0].node };

  if (current === undefined) {
    // A voter that has not reported may have been running without a limit, which leaves no record.
    const needsAllReports = unlimited !== undefined;
    const canDecide = needsAllReports ? hasAllReports : isSufficient(reports.map(({ node }) => node));
    return canDecide ? changeTo(longest) : recorded;
  }
  // The other voters cannot undo a confirmed change for as long as the voter that confirmed it stands by it.
  const isStillConfirmed =
    voters.some(({ node }) => node === confirmedBy) &&
    reports.every(({ node, value }) => node !== confirmedBy || isAsLong(current, value));
  return isStillConfirmed ? recorded : changeTo(getLongest(current, longest));
}

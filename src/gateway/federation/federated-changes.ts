/**
 * Change detection across cells. Each cell detects and confirms its own changes, but sees only its share of the calls.
 * The gateway therefore confirms each change again with the counts of all cells, and lists it once.
 */
import type { DetectedChange, ChangesResponse } from '../../common/api-types.ts';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs, nsPerMinute } from '../../common/units.ts';
import { parseQuery } from '../../query/language/parse-query.ts';
import { sumCounts } from '../../query/counts.ts';
import type { CountContext } from '../../service/changes/call-series.ts';
import { versionKey } from '../../service/changes/change-queries.ts';
import { confirmChange } from '../../service/changes/confirm-change.ts';
import { compareOngoingFirst } from '../../service/changes/confirm-groups.ts';
import { removeRepeatedChanges, selectNewChanges } from '../../service/changes/same-change.ts';
import type { QueryService } from '../../service/trace-store.ts';
import { CellFanOut } from './fan-out.ts';
import { type ClientOptionsProvider, FederatedReads } from './federated-reads.ts';

/** A change, with the time range that its cell analyzed. The API calls that range `looked`. */
interface CellReport {
  readonly change: DetectedChange;
  readonly analyzedRange: NonNullable<ChangesResponse['looked']>;
}

export const createFederatedChanges = ({ getClientOptions }: ClientOptionsProvider): QueryService['changes'] => ({
  read: async (access) => {
    const options = getClientOptions(access);
    const responses = await CellFanOut.run(options, null, (fanOut) =>
      fanOut.fetchJson<ChangesResponse>('/api/v1/changes', {}),
    );
    const { clock } = options;
    const reads = new FederatedReads(options, access?.services ?? null);
    const context = { reads, clock, deadlineMs: clock.monotonicMs() + limits.readDeadlineMs };
    const reports = responses.flatMap(({ changes, looked }) =>
      looked === null ? [] : changes.map((change) => ({ change, analyzedRange: looked })),
    );
    // A single cell has already counted all calls.
    const results =
      responses.length === 1
        ? [reports.map(({ change }) => change)]
        : await confirmSequentially(deduplicateReports(reports), context);
    const changes = removeRepeatedChanges(results.flatMap((result) => result ?? [])).toSorted(compareOngoingFirst);
    const analyzedRanges = responses.flatMap((response) => response.looked ?? []);
    return {
      changes,
      looked:
        analyzedRanges.length === 0
          ? null
          : {
              fromMs: Math.max(...analyzedRanges.map(({ fromMs }) => fromMs)),
              toMs: Math.min(...analyzedRanges.map(({ toMs }) => toMs)),
            },
      isReading: responses.some(({ isReading }) => isReading),
      share: Math.min(1, ...responses.map(({ share }) => share)),
      unconfirmed:
        results.filter((result) => result === null).length +
        sumCounts(responses.map(({ unconfirmed = 0 }) => unconfirmed)),
    };
  },
});

/**
 * Confirms one change at a time, so that the home page cannot occupy all the search capacity of the cells. All changes
 * share one deadline, so those that may need a scan come last.
 */
async function confirmSequentially(
  reports: readonly CellReport[],
  context: CountContext,
): Promise<(DetectedChange[] | null)[]> {
  const mayNeedScan = ({ change: { attribute } }: CellReport): boolean =>
    attribute !== null && attribute.key !== versionKey;
  const results: (DetectedChange[] | null)[] = [];
  for (const report of reports.toSorted((a, b) => Number(mayNeedScan(a)) - Number(mayNeedScan(b))))
    results.push(context.clock.monotonicMs() < context.deadlineMs ? await confirmAcrossCells(report, context) : null);
  return results;
}

/** Resolves with null if the calls cannot be counted exactly. */
async function confirmAcrossCells(
  { change, analyzedRange }: CellReport,
  context: CountContext,
): Promise<DetectedChange[] | null> {
  // `q` and `qOf` are the queries for the numerator and the denominator of the change's ratio.
  const { kind, q, qOf, time, affects } = change;
  const suspectedChange = {
    ...change,
    callsQuery: parseQuery(kind === 'calls' ? q : qOf).traces,
    range: { start: Number(BigInt(time.from) / nsPerMinute), end: Number(BigInt(time.to) / nsPerMinute) + 1 },
    analyzedRange: {
      start: Math.ceil(analyzedRange.fromMs / minuteMs),
      end: Math.floor(analyzedRange.toMs / minuteMs),
    },
  };
  try {
    return (await confirmChange(suspectedChange, context)).map((confirmed) => ({
      ...confirmed,
      ...(affects && { affects }),
    }));
  } catch (error) {
    if (error instanceof QuorateError) return null;
    throw error;
  }
}

/** Of several cells' reports of the same change, keeps that of the cell with the largest change. */
function deduplicateReports(reports: readonly CellReport[]): CellReport[] {
  const uniqueReports: CellReport[] = [];
  const largestFirst = reports.toSorted((a, b) => b.change.spans - a.change.spans);
  // The reports of one cell share their `analyzedRange` object.
  for (const [analyzedRange, cellReports] of Map.groupBy(largestFirst, (report) => report.analyzedRange)) {
    const newChanges = selectNewChanges(
      cellReports.map(({ change }) => change),
      uniqueReports.map(({ change }) => change),
    );
    uniqueReports.push(...newChanges.map((change) => ({ change, analyzedRange })));
  }
  return uniqueReports;
}

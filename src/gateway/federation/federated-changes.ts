/**
 * Change detection across cells. Each cell detects its own changes, and a change that several cells report is listed
 * once.
 */
import type { DetectedChange, ChangesResponse } from '../../common/api-types.ts';
import { parseQuery } from '../../query/language/parse-query.ts';
import { compareOngoingFirst } from '../../service/changes/change-service.ts';
import { countChange } from '../../service/changes/count-change.ts';
import { isSameChange } from '../../service/changes/same-change.ts';
import type { QueryService } from '../../service/trace-store.ts';
import { CellFanOut } from './fan-out.ts';
import { FederatedReads, type FederationOptions } from './federated-reads.ts';

export const createFederatedChanges = (options: FederationOptions): QueryService['changes'] => ({
  read: async (services) => {
    const responses = await CellFanOut.run(options, null, (fanOut) =>
      fanOut.fetchJson<ChangesResponse>('/api/v1/changes', {}),
    );
    const reads = new FederatedReads(options, services);
    const changes: DetectedChange[] = [];
    for (const change of deduplicateChanges(responses.flatMap((response) => response.changes))) {
      const [affectedQuery, totalQuery] = [parseQuery(change.q).traces, parseQuery(change.qOf).traces];
      const timeRange = { fromNs: BigInt(change.time.from), toNs: BigInt(change.time.to) };
      // Recount across all cells, because cells that did not report the change can have matching spans too.
      changes.push({ ...change, ...(await countChange({ affectedQuery, totalQuery, time: timeRange }, reads)) });
    }
    const scannedRanges = responses.flatMap((response) => response.looked ?? []);
    return {
      changes,
      looked:
        scannedRanges.length === 0
          ? null
          : {
              fromMs: Math.max(...scannedRanges.map(({ fromMs }) => fromMs)),
              toMs: Math.min(...scannedRanges.map(({ toMs }) => toMs)),
            },
      isReading: responses.some(({ isReading }) => isReading),
      share: Math.min(1, ...responses.map(({ share }) => share)),
    };
  },
});

/** Of several reports of the same change, keeps the one with the most spans. */
function deduplicateChanges(changes: readonly DetectedChange[]): DetectedChange[] {
  const uniqueChanges: DetectedChange[] = [];
  for (const change of changes.toSorted((a, b) => b.spans - a.spans))
    if (!uniqueChanges.some((existing) => isSameChange(existing, change))) uniqueChanges.push(change);
  return uniqueChanges.toSorted(compareOngoingFirst);
}

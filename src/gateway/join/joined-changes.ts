/** What changed in several cells. Each finds its own changes, and a change of several cells is one line. */
import type { DetectedChange, ChangesResponse } from '../../common/api-types.ts';
import { parseQuery } from '../../query/language/parse-query.ts';
import { compareOngoingFirst } from '../../service/changes/change-service.ts';
import { countChange } from '../../service/changes/count-change.ts';
import { isSameChange } from '../../service/changes/same-change.ts';
import type { QueryService } from '../../service/trace-store.ts';
import { AskedCells } from './asked-cells.ts';
import { JoinedReads, type JoinOptions } from './joined-reads.ts';

export const joinedChanges = (options: JoinOptions): QueryService['changes'] => ({
  read: async (services) => {
    const answers = await AskedCells.during(options, null, (cells) =>
      cells.json<ChangesResponse>('/api/v1/changes', {}),
    );
    const reads = new JoinedReads(options, services);
    const changes: DetectedChange[] = [];
    for (const change of distinct(answers.flatMap((answer) => answer.changes))) {
      const [affected, all] = [parseQuery(change.q).traces, parseQuery(change.qOf).traces];
      const time = { fromNs: BigInt(change.time.from), toNs: BigInt(change.time.to) };
      // The other cells have such spans, too.
      changes.push({ ...change, ...(await countChange({ affected, all, time }, reads)) });
    }
    const looked = answers.flatMap((answer) => answer.looked ?? []);
    return {
      changes,
      looked:
        looked.length === 0
          ? null
          : {
              fromMs: Math.max(...looked.map(({ fromMs }) => fromMs)),
              toMs: Math.min(...looked.map(({ toMs }) => toMs)),
            },
      isReading: answers.some(({ isReading }) => isReading),
      share: Math.min(1, ...answers.map(({ share }) => share)),
    };
  },
});

/** Of several lines about one change, the one with the most spans stays. */
function distinct(changes: readonly DetectedChange[]): DetectedChange[] {
  const found: DetectedChange[] = [];
  for (const change of changes.toSorted((one, other) => other.spans - one.spans))
    if (!found.some((known) => isSameChange(known, change))) found.push(change);
  return found.toSorted(compareOngoingFirst);
}

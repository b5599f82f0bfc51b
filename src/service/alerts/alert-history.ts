/**
 * The recent transitions of a rule, read backward along the chain of `alert` entries that have events. They are taken
 * from `createAlertEvent`, so the history shows a client exactly what the event stream does.
 */
import type { AlertHistory } from '../../common/alert-history-types.ts';
import type { AlertTransition } from '../../common/alert-types.ts';
import type { Visibility } from '../../query/visibility.ts';
import { asIndex, type Entry } from '../../raft/types.ts';
import type { NodeContext } from '../../replication/log-group.ts';
import { NotInLogError } from '../../store/log/block-log.ts';
import type { EventFeed } from '../events.ts';
import { createAlertEvent, decodeStoredEvent } from './alert-event.ts';

export interface AlertHistoryRequest {
  readonly alert: string;
  /** The maximum number of transitions. */
  readonly limit: number;
}

interface AlertHistorySource {
  readonly context: NodeContext;
  readonly events: EventFeed;
  readonly visibility: Visibility;
  readonly lastEventIndex: number;
}

/** Needs no quorum. Rejects with `unavailable` or `damaged` if a retained entry cannot be read. */
export async function readAlertHistory(
  { alert, limit }: AlertHistoryRequest,
  source: AlertHistorySource,
): Promise<AlertHistory> {
  const { limits, platform } = source.context;
  const stopAtMs = platform.clock.monotonicMs() + limits.readDeadlineMs;
  const transitions: AlertTransition[] = [];
  let [entryCount, byteCount] = [0, 0];
  for (let index = source.lastEventIndex; index > 0;) {
    // All rules share the chain, and each entry also holds their state, so both its length and its size are bounded.
    const isOverBudget =
      entryCount >= limits.alertHistoryEntriesMax ||
      byteCount >= limits.alertHistoryBytesMax ||
      platform.clock.monotonicMs() >= stopAtMs;
    if (isOverBudget) return { transitions, older: 'unread' };
    const entry = await readAlertEntry(index, source);
    const stored = entry && decodeStoredEvent(entry);
    if (entry === null || stored === null) return { transitions, older: 'expired' };
    if (stored.transitions.some((transition) => transition.alert === alert)) {
      const visible = listVisibleTransitions(entry, source).filter((transition) => transition.alert === alert);
      transitions.push(...visible.toReversed());
    }
    if (transitions.length > limit) return { transitions: transitions.slice(0, limit), older: 'unread' };
    entryCount += 1;
    byteCount += entry.payload.length;
    index = stored.previousIndex;
  }
  return { transitions, older: 'none' };
}

/** Resolves with null if the entry has expired. */
async function readAlertEntry(index: number, { context, events }: AlertHistorySource): Promise<Entry | null> {
  const { filteredLog, platform, limits } = context;
  if (index <= events.baseIndex) return null;
  try {
    return await filteredLog.read(asIndex(index), platform.clock.monotonicMs() + limits.readDeadlineMs);
  } catch (error) {
    // Retention trimmed the entry during the read.
    if (error instanceof NotInLogError) return null;
    throw error;
  }
}

function listVisibleTransitions(entry: Entry, { context, events, visibility }: AlertHistorySource): AlertTransition[] {
  const identity = { id: events.formatId(entry.index), source: events.source };
  const event = createAlertEvent(entry, visibility, context.filteredLog.tombstones, identity);
  if (event === null) return [];
  return (JSON.parse(event.json) as { data: { transitions: AlertTransition[] } }).data.transitions;
}

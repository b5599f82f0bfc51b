/**
 * A change as an event. The leader puts each new change into the log, so its event has a place there like those of blocks: all nodes
 * have it, and each listener gets it once.
 */
import { formatChange } from '../../common/format-change.ts';
import type { DetectedChange } from '../../common/api-types.ts';
import type { Entry } from '../../raft/types.ts';
import type { BlockEvent, EventIdentity, VisibleEventFilter } from '../block-event.ts';

export const noticeOf = (change: DetectedChange): Uint8Array => Buffer.from(JSON.stringify(change));

export const changeIn = ({ payload }: Pick<Entry, 'payload'>): DetectedChange =>
  JSON.parse(Buffer.from(payload).toString()) as DetectedChange;

/** null: the filter leaves it out. */
export function changeEvent(
  change: DetectedChange,
  { visibility, onlyErrors }: VisibleEventFilter,
  { id, source }: EventIdentity,
): BlockEvent | null {
  if (!visibility.allowsService(change.service) || (onlyErrors && change.kind !== 'failed')) return null;
  const event = {
    specversion: '1.0',
    id,
    source,
    type: 'io.quorate.change.found',
    // oxlint-disable-next-line no-restricted-globals -- It formats a time, and does not read the clock.
    time: new Date(change.sinceMs[0]).toISOString(),
    datacontenttype: 'application/json',
    // Chat programs show it.
    text: formatChange(change),
    data: change,
  };
  return { id, json: JSON.stringify(event) };
}
